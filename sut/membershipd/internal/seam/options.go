package seam

import (
	"errors"
	_ "unsafe" // for go:linkname

	"github.com/nats-io/nats-server/v2/server"
)

// SetOption takes a top-level key of a configuration, with its value as package conf returns it.
// nats-server's warnings, which are about outdated spellings, do not count.
func SetOption(o *server.Options, key string, value any) error {
	var errs, warnings []error
	processConfigFileLine(o, key, value, &errs, &warnings)
	return errors.Join(errs...)
}
