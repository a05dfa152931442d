package natsconf

import (
	"errors"
	"flag"
)

// Release is empty in the simulation's harness. It gets configurations that were read outside, so it
// does not link nats-server.
const Release = ""

func parseFlags([]string) (*flag.FlagSet, error) { return nil, errors.ErrUnsupported }

func refusals(string) []error { return []error{errors.ErrUnsupported} }
