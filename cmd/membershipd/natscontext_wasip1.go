package main

import (
	"errors"

	"github.com/nats-io/nats.go"
)

// resolve keeps the library of the nats command out of simulated nodes.
func (natsLogin) resolve(func(string) string) (url, domain string, _ []nats.Option, _ error) {
	return "", "", nil, errors.ErrUnsupported
}
