package main

import (
	"errors"

	"github.com/nats-io/nats.go"
)

// resolve is a stub that keeps the nats CLI's context library out of the wasip1 build, which simulated nodes run.
func (natsLogin) resolve(func(string) string) (url, domain string, _ []nats.Option, _ error) {
	return "", "", nil, errors.ErrUnsupported
}
