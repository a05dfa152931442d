package app

import (
	"context"
	"io"
	"net"
	"syscall"
)

// Compose describes a user's Compose project. The test runs a private copy of the project, in which
// the NATS services are replaced by the cluster under test. Package compose implements that behind
// the [Project] and [Stack] interfaces, because the simulated harness cannot link it.
//
// An instance is one container of a service. The tap is the proxy that records the instances' NATS traffic.
type Compose struct {
	Files    []string `json:"files"` // Compose files, or a directory
	Profiles []string `json:"profiles,omitempty"`
	NATS     []string `json:"nats,omitempty"`    // SERVICE[:PORT[:MONITORING-PORT]], in the order of the nodes
	Without  []string `json:"without,omitempty"` // services that are not started
	Allow    []string `json:"allow,omitempty"`   // services, volumes and networks exempt from isolation
	Outside  bool     `json:"outside,omitempty"` // services may reach the host and the internet

	// The remaining fields are set when the Compose files are loaded.

	Routes    []Route             `json:"-"`
	Published []Port              `json:"-"`
	Hosts     map[string]string   `json:"-"` // lower-case host name or alias -> service
	Callers   map[string][]string `json:"-"` // service -> services that may send it requests
	Project   Project             `json:"-"`
}

// Route maps a replaced NATS service, with its client and monitoring ports, to a cluster node.
type Route struct{ Service, Port, Monitor, Node string }

// Port is a service's port (Target) that the Compose files publish on the host (Published).
type Port struct{ Service, Target, Published string }

// IncomingConn is an incoming connection to a replaced NATS service.
type IncomingConn struct {
	net.Conn
	Service, Port string
	From          string // name of the connecting instance; "" if it is not an instance

	fromHelper bool // from a 'drive' or 'verify' command; bypasses the tap
}

// Project creates private copies of a user's Compose project.
type Project interface {
	// Create creates the containers without starting the user's services. accept is called
	// concurrently, once per connection to a replaced NATS service.
	Create(ctx context.Context, accept func(IncomingConn)) (Stack, error)
	// Dialer returns the ID of the process that opened an accepted loopback connection, followed by
	// its ancestors' IDs. It returns nil if the operating system does not reveal them.
	Dialer(ctx context.Context, accepted net.Conn) (pids []int)
}

// Stack is one copy of a Compose project. Its methods identify containers by instance name.
type Stack interface {
	// Up lets Compose start the services, with their dependencies and health checks.
	Up(ctx context.Context) error
	// Follow waits for a container to start, copies its output until it exits, and returns the exit
	// code.
	Follow(ctx context.Context, instance string, stdout, stderr io.Writer) (int, error)
	Restart(ctx context.Context, instance string) error
	// Signal accepts the signals of [process], and SIGTERM, which stops the service in the way that
	// its Compose file specifies.
	Signal(ctx context.Context, instance string, sig syscall.Signal) error
	// CutOff closes a running container's TCP connections, and refuses new ones.
	CutOff(ctx context.Context, instance string) (Outage, error)
	// AwaitReady waits until a container runs and passes its health check, if it has one.
	AwaitReady(ctx context.Context, instance string) error
	Exec(ctx context.Context, instance, line string, environ []string, stdout, stderr io.Writer) (int, error)
	// Dial connects to SERVICE:PORT in this copy, once Up has returned.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// WrapCompose returns a directory to prepend to PATH, and environment variables. Together they
	// make Compose commands operate on this copy instead of the user's real stack.
	WrapCompose() (dir string, environ []string, err error)
	Remove(ctx context.Context) error
}

// An Outage is the result of [Stack.CutOff].
type Outage interface {
	// Noticed reports whether another container has tried to reach the service since the outage began.
	Noticed(ctx context.Context) bool
	End(ctx context.Context) error
}

// notLoaded reports whether there is a Compose project whose files have not been loaded, so that
// its service names are unknown. c may be nil.
func (c *Compose) notLoaded() bool { return c != nil && c.Project == nil }
