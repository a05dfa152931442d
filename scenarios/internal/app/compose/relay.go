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
	"github.com/unibus/unibus/sut/await"
)

// startRelay starts the container of a relay, and serves its connections. Command pause has the protocol.
func (s *stack) startRelay(ctx context.Context, service string, accept func(app.Arrival)) error {
	session, err := s.attach(ctx, s.services[service][0])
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
				line, _ := readLine(stream) // without one it has no port, and is closed
				port, ip, _ := strings.Cut(line, " ")
				accept(app.Arrival{Conn: socket{stream}, Service: service, Port: port,
					From: s.instanceAt(context.WithoutCancel(ctx), ip, service)})
			}()
		}
	}()
	return nil
}

func (s *stack) attach(ctx context.Context, id string) (*yamux.Session, error) {
	attached, err := s.api.ContainerAttach(ctx, id, client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true})
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	go func() {
		_, err := stdcopy.StdCopy(w, io.Discard, attached.Reader)
		_ = w.CloseWithError(err)
	}()
	config := yamux.DefaultConfig()
	config.EnableKeepAlive, config.ConnectionWriteTimeout, config.LogOutput = false, time.Minute, io.Discard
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

// instanceAt returns the instance that has an address now, or "". The engine lists an address only some
// time after the process has started.
func (s *stack) instanceAt(ctx context.Context, ip, relay string) string {
	for _, spec := range s.specs {
		if net.ParseIP(ip).IsLoopback() && s.model.Services[spec.Service].NetworkMode == types.ServicePrefix+relay {
			return spec.Names()[0]
		}
	}
	for range 10 {
		all, _ := s.list(ctx) // it is asked again
		for instance, id := range s.instances {
			if slices.ContainsFunc(all, func(c container.Summary) bool { return c.ID == id && hasAddress(c, ip) }) {
				return instance
			}
		}
		await.Sleep(ctx, pollEvery)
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
	stream, err := s.relays[gateway].Open()
	if err != nil {
		return nil, err
	}
	_, _ = fmt.Fprintln(stream, s.ownAddress(addr)) // the read fails too
	refusal, err := readLine(stream)                // the relay has a timeout
	if refusal != "" {
		err = errors.New(refusal)
	}
	if err != nil {
		_ = stream.Close()
		return nil, err
	}
	return socket{stream}, nil
}

// readLine reads nothing beyond the line.
func readLine(r io.Reader) (line string, err error) {
	for b := make([]byte, 1); ; line += string(b) {
		if _, err := io.ReadFull(r, b); err != nil || b[0] == '\n' {
			return line, err
		}
	}
}

// socket is a stream whose Close also ends a Read.
type socket struct{ net.Conn }

func (s socket) Close() error { return errors.Join(s.Conn.Close(), s.SetReadDeadline(time.Now())) }
