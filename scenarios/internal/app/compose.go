package app

import (
	"context"
	"io"
	"net"
	"syscall"
)

// Compose is a user's Compose project. Package compose runs it; a simulated harness cannot link that.
type Compose struct {
	Files    []string `json:"files"` // or a folder
	Profiles []string `json:"profiles,omitempty"`
	NATS     []string `json:"nats,omitempty"` // SERVICE[:PORT[:MONITORING-PORT]], in the order of the nodes
	Without  []string `json:"without,omitempty"`
	Allow    []string `json:"allow,omitempty"`
	Outside  bool     `json:"outside,omitempty"`

	// The rest is known once the files are read.

	Routes    []Route             `json:"-"`
	Published []Port              `json:"-"`
	Hosts     map[string]string   `json:"-"` // services by each of their names, in lower case
	Callers   map[string][]string `json:"-"` // of each service, those that may send it requests
	Project   Project             `json:"-"`
}

// Route is an address in the project's network that leads to a node.
type Route struct{ Service, Port, Monitor, Node string }

// Port is one that the user's files publish on the host.
type Port struct{ Service, Target, Published string }

// Arrival is a connection to what stands in for a NATS service.
type Arrival struct {
	net.Conn
	Service, Port string
	From          string // an instance; "" if it is none

	unrecorded bool // it is from a command of 'drive' or 'verify'
}

// Project makes copies of a user's project.
type Project interface {
	// Create makes the containers, and starts none of the user's. accept is called concurrently.
	Create(ctx context.Context, accept func(Arrival)) (Stack, error)
	// Dialer returns the process that has opened a connection over loopback, and then its ancestors. It
	// returns nil if the system does not tell.
	Dialer(ctx context.Context, accepted net.Conn) (pids []int)
}

// Stack is one such copy. Its containers have the names of their instances.
type Stack interface {
	// Up lets Compose start the services, with their dependencies and health checks.
	Up(ctx context.Context) error
	// Follow waits for the start of a container, and copies its output until it exits with a code.
	Follow(ctx context.Context, instance string, stdout, stderr io.Writer) (int, error)
	Restart(ctx context.Context, instance string) error
	// Signal takes SIGTERM for a stop as the service asks for it, and those of [process].
	Signal(ctx context.Context, instance string, sig syscall.Signal) error
	Exec(ctx context.Context, instance, line string, environ []string, stdout, stderr io.Writer) (int, error)
	// Dial connects to SERVICE:PORT in this copy, once Up has returned.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// WrapCompose returns a folder for the head of PATH, and variables. With them Compose means this copy.
	WrapCompose() (dir string, environ []string, err error)
	Remove(ctx context.Context) error
}

// unread reports whether there are services whose names are not known yet.
func (c *Compose) unread() bool { return c != nil && c.Project == nil }
