package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/hashicorp/yamux"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/base/await"
)

// A relay is a container that carries TCP connections between the stack's networks and the harness, as yamux streams
// over its standard input and output. This file is the harness's end; docker/pause/relay.go is the other.
//
// Each stream begins with one line. For a connection from a service, the relay sends "PORT REMOTE-IP". For a
// connection to a service, the harness sends "HOST:PORT", and the relay answers with an empty line or an error.
//
// A stack is one running test copy of the user's Compose project. One relay stands in for each of its NATS
// services, so that the application reaches the cluster under test at its usual addresses. Another relay, the
// gateway, lets the harness connect to the services.

// startRelay starts a relay's container, and calls accept in a new goroutine for each connection that the relay
// receives.
func (s *stack) startRelay(ctx context.Context, service string, accept func(app.IncomingConn)) error {
	session, err := s.attach(ctx, s.containerIDs[service][0])
	if err != nil {
		return fmt.Errorf("start the relay %s: %w", service, err)
	}
	s.relays[service] = session
	go func() {
		for {
			stream, err := session.Accept()
			if err != nil {
				return
			}
			go func() {
				line, _ := readLine(stream) // after an error the port matches no route, and accept closes the stream
				port, ip, _ := strings.Cut(line, " ")
				accept(app.IncomingConn{Conn: socket{stream}, Service: service, Port: port,
					From: s.instanceAt(context.WithoutCancel(ctx), ip, service)})
			}()
		}
	}()
	return nil
}

// attach starts a relay's container, and returns a session over its standard streams once the relay answers a ping.
func (s *stack) attach(ctx context.Context, id string) (*yamux.Session, error) {
	attached, err := s.api.ContainerAttach(ctx, id, client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true})
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	go func() {
		// Docker multiplexes stdout and stderr on one connection. Strip that framing.
		_, err := stdcopy.StdCopy(w, io.Discard, attached.Reader)
		_ = w.CloseWithError(err)
	}()
	config := yamux.DefaultConfig()
	config.EnableKeepAlive = false
	config.ConnectionWriteTimeout = time.Minute
	config.LogOutput = io.Discard
	session, err := yamux.Client(struct {
		io.Reader
		io.WriteCloser
	}{r, attached.Conn}, config)
	if err == nil {
		_, err = s.api.ContainerStart(ctx, id, client.ContainerStartOptions{})
	}
	if err == nil {
		_, err = session.Ping()
	}
	if err != nil {
		attached.Close()
	}
	return session, err
}

// instanceAt returns the application instance that currently has the address ip, or "" if there is none. relay is the
// service at which the connection arrived.
func (s *stack) instanceAt(ctx context.Context, ip, relay string) string {
	// A service that shares the relay's network namespace connects from a loopback address.
	for _, spec := range s.specs {
		if net.ParseIP(ip).IsLoopback() && s.model.Services[spec.Service].NetworkMode == types.ServicePrefix+relay {
			return spec.Names()[0]
		}
	}
	// Docker lists a container's address only some time after its process has started.
	const attempts = 10
	for range attempts {
		containers, _ := s.list(ctx) // an error counts as a failed attempt
		for instance, id := range s.instanceIDs {
			if slices.ContainsFunc(containers, func(c container.Summary) bool { return c.ID == id && hasAddress(c, ip) }) {
				return instance
			}
		}
		await.Sleep(ctx, pollInterval)
	}
	return ""
}

func hasAddress(c container.Summary, ip string) bool {
	for _, n := range c.NetworkSettings.Networks {
		if n.IPAddress.String() == ip || n.GlobalIPv6Address.String() == ip {
			return true
		}
	}
	return false
}

// Dial implements app.Stack.
func (s *stack) Dial(_ context.Context, addr string) (net.Conn, error) {
	stream, err := s.relays[gatewayName].Open()
	if err != nil {
		return nil, err
	}
	_, _ = fmt.Fprintln(stream, s.uniqueAddress(addr)) // if this fails, so does the read
	dialError, err := readLine(stream)                 // needs no deadline: the relay's dial has a timeout
	if dialError != "" {
		err = errors.New(dialError)
	}
	if err != nil {
		_ = stream.Close()
		return nil, err
	}
	return socket{stream}, nil
}

// readLine reads one line a byte at a time, so that it consumes none of the data that follows.
func readLine(r io.Reader) (line string, err error) {
	for b := make([]byte, 1); ; line += string(b) {
		if _, err := io.ReadFull(r, b); err != nil || b[0] == '\n' {
			return line, err
		}
	}
}

// socket wraps a yamux stream so that Close also unblocks a pending Read, as it does on a TCP connection.
type socket struct{ net.Conn }

func (s socket) Close() error { return errors.Join(s.Conn.Close(), s.SetReadDeadline(time.Now())) }
