package main

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// explain returns an error in one line, with what to do about it. A list keeps its lines.
func explain(err error) string {
	if _, ok := errors.AsType[*backup.UnfinishedError](err); ok {
		// It has its own advice. The hint for its cause could claim that nothing was changed.
		return strings.Join(strings.Fields(err.Error()), " ")
	}
	var list interface{ Lines() []string }
	if errors.As(err, &list) {
		return strings.Join(list.Lines(), "\n  ")
	}
	line := strings.Join(strings.Fields(err.Error()), " ")
	if hint := hintFor(err); hint != "" {
		line += ": " + hint
	}
	return line
}

func hintFor(err error) string {
	var answer *control.Error
	var unknownAuthority x509.UnknownAuthorityError
	var wrongHost x509.HostnameError
	switch {
	case errors.As(err, &answer):
		return codeHints[answer.Code]
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired),
		errors.Is(err, nats.ErrAuthRevoked):
		return "the node does not know this key, or its user is disabled (a node's internal key works only on that node)"
	case errors.Is(err, context.Canceled):
		return "interrupted before the command finished"
	case errors.As(err, &unknownAuthority):
		return "pass the CA of the nodes' certificates with --ca"
	case errors.As(err, &wrongHost):
		return "use a name or address in --server that the nodes' certificates contain"
	case errors.Is(err, nats.ErrSecureConnWanted):
		return "the node does not encrypt its connections: omit --ca, or configure the node with --tls-cert"
	case errors.Is(err, nats.ErrSecureConnRequired):
		return "the node requires an encrypted connection: pass --ca"
	case errors.Is(err, nats.ErrNoServers), errors.Is(err, nats.ErrTimeout), errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, syscall.ECONNREFUSED),
		errors.Is(err, os.ErrDeadlineExceeded):
		return "no node could be reached: are the addresses in --server correct, and are the nodes running?"
	}
	return ""
}

var codeHints = map[control.Code]string{
	control.Denied:      "log in as a user whose role allows this",
	control.Unavailable: "nothing was changed; try again once \"membershipd status\" shows a quorum and free space",
	control.Unknown:     "the change may have been applied, or may still be: check before you try again",
}
