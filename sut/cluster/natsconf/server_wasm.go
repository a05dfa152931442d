package natsconf

import (
	"errors"
	"flag"
)

// Release is empty in the WebAssembly build, which is the harness that runs inside the simulation. That harness
// receives configurations that were already read on the host, so it does not link nats-server.
const Release = ""

func parseFlags([]string) (*flag.FlagSet, error) { return nil, errors.ErrUnsupported }

func validationErrors(string) []error { return []error{errors.ErrUnsupported} }
