// Package cluster defines a cluster under test: interfaces and plain values.
//
// Three backends implement it: containers (package docker), child processes on 127.0.0.1 (package
// sut/cluster/process) and simulated machines (package sut/cluster/simulation/inside). An optional
// interface such as [Storage], together with a [Capability], is for what only some of them can do.
package cluster

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// NodeID is a node's stable name, for example "n1". It is also nats-server's server_name, and so
// the identity of the Raft peer.
type NodeID string

// Names returns the IDs as strings.
func Names(ids []NodeID) []string {
	var names []string
	for _, id := range ids {
		names = append(names, string(id))
	}
	return names
}

// Kind is the program that a node runs.
type Kind string

// Programs under test.
const (
	Membershipd Kind = "membershipd" // this project's daemon
	NATSServer  Kind = "nats-server" // a released, unmodified nats-server, for comparison
)

// Build is the exact binary under test.
type Build struct {
	Kind    Kind   `json:"kind"`
	Version string `json:"version"`          // "v2.15.3", or the daemon's own version string
	Path    string `json:"-"`                // static binary on this host
	Digest  string `json:"digest"`           // "sha256:<hex>" of that binary
	Source  string `json:"source,omitempty"` // module, package or folder that it was built from, or the program given
	Race    bool   `json:"race,omitempty"`   // it has Go's race detector

	Embeds   string `json:"embeds,omitempty"`   // the release of nats-server in the daemon; "" if unknown
	Selected bool   `json:"selected,omitempty"` // the daemon was built with a choice of that release

	// Commit is that of the clone in which the daemon was built, with "-dirty" if the daemon's sources differ from it.
	// It is "" without a clone. The binary does not contain it.
	Commit string `json:"commit,omitempty"`

	// StandsInFor names the build that an upgrade should have started from, and why it cannot.
	StandsInFor string `json:"stands_in_for,omitempty"`

	// TakesFailoverAfter says that it has the flag --failover-after, which daemons up to 0.6.0 refuse.
	TakesFailoverAfter bool `json:"takes_failover_after,omitempty"`
	// FailoverAfter is the value that its nodes get if so; 0 leaves the default.
	FailoverAfter time.Duration `json:"failover_after,omitempty"`
}

// String returns "membershipd" or "nats-server@v2.15.3".
func (s Build) String() string {
	if s.Kind == Membershipd {
		return string(Membershipd)
	}
	return string(s.Kind) + "@" + s.Version
}

// Name is what --sut takes to test the build again: [Build.String], "membershipd+v2.15.4",
// "membershipd@COMMIT", a folder or a program.
func (s Build) Name() string {
	if filepath.IsAbs(s.Source) || strings.HasPrefix(s.Source, string(Membershipd)+"@") {
		return s.Source
	}
	if s.Selected {
		return s.String() + "+" + s.Embeds
	}
	return s.String()
}

// ServerForMake returns the value of make's variable NATS that builds the daemon again, or "" if none is needed. Make
// embeds the newest server by default, so it must be told about the server in go.mod too.
func (s Build) ServerForMake() string {
	if s.Selected || s.Name() == s.String() { // not a folder, a commit or a given program
		return s.Embeds
	}
	return ""
}

// Capability is something that not every backend can do. A scenario that needs a missing one is NOT
// RUN, with the reason.
type Capability string

// Capabilities of backends.
const (
	CapLifecycle Capability = "lifecycle" // start, kill, stop, pause nodes
	CapStorage   Capability = "storage"   // wipe a stopped node's data, read its files
	CapPartition Capability = "partition" // cut links between nodes
	CapNetwork   Capability = "network"   // other faults on their traffic, and on that of clients
	CapClock     Capability = "clock"     // wrong clocks of daemons
	CapResources Capability = "resources" // limits on a daemon's CPU time
	CapCounts    Capability = "counts"    // limits on a daemon's descriptors
	CapThreads   Capability = "threads"   // limits on a daemon's threads
	CapCommands  Capability = "commands"  // other commands of the daemon's program, on the node's host
	CapMembers   Capability = "members"   // nodes that join later, see Resizable
	CapMemory    Capability = "memory"    // a limit on a daemon's memory that makes the kernel kill it
)

// Capabilities maps each missing capability to the reason.
type Capabilities map[Capability]string

// Missing returns the reason why the first missing capability cannot be used, or "".
func (m Capabilities) Missing(needs ...Capability) string {
	for _, c := range needs {
		if why := m[c]; why != "" {
			return why
		}
	}
	return ""
}

// DefaultSize is the number of nodes in the zero value of a [Topology].
const DefaultSize = 3

// Spec describes the wanted cluster. RunID, Name, Build and AdminKey are required.
type Spec struct {
	RunID string // labels all resources of one run, [a-z0-9-]
	Name  string // unique within the run, [a-z0-9-]
	Build Build  //
	// Topology is the shape of the deployment. The zero value is one cluster of DefaultSize nodes; see [Spec.Layout].
	Topology Topology
	// SiteKey makes the spare nodes of membershipd a cluster of their own. It connects to the first one
	// as the user with this nkey seed, and may mirror its streams. nil is for no second cluster.
	SiteKey   []byte
	Replicas  int    // of membershipd's own buckets; 0 means 3
	Sync      string // "always", or nats-server's sync_interval such as "2m0s"; "" means "always"
	AdminKey  string // public nkey of the harness's client, an administrator with full rights in account BUS
	SystemKey string // public nkey of an operator in the account SYS; "" for none
	// PlainText turns TLS off for clients and routes. See Secured.
	PlainText bool
	// FullHealth reads the full health check of nats-server, as the probes of many clusters do, also
	// where that disturbs the server: until v2.10 it restarts streams that are just being created, and
	// their replicas may then never become current.
	FullHealth bool
	SeedFile   []byte        // the first administrators, for membershipd; nil for none
	Config     *ServerConfig // of plain nats-server, by its user; nil for the harness's own
	PowerFS    bool          // puts the data on a file system that can fail (CapPowerFail)
	Partition  bool          // child processes reach each other through proxies that can be cut (CapPartition)
	Log        io.Writer     // the backend's own progress, in lines; nil for none

	Builds map[string]Build // of single nodes, by NodeSpec.Build
	// AccountKeys are public nkeys of the harness's clients in further accounts of Config, by account.
	AccountKeys map[string]string
	// Settings are merged into the configuration of plain nats-server, see [Reconfigurable].
	Settings Settings
	// Websocket gives membershipd a port for websockets, see [Endpoints].
	Websocket bool `json:",omitempty"`
	// Flags are added to the command line of membershipd, each as a name and a value.
	Flags []string `json:",omitempty"`
	// FileSystem is what PowerFS behaves like.
	FileSystem FileSystem `json:",omitempty"`
	// CacheDirs lets the kernel cache the directories of PowerFS. That is faster, but PowerState.Requests then varies.
	CacheDirs bool `json:"-"`
}

// ServerConfig is a user's own configuration of nats-server. Backends add addresses, routes, names,
// the store, and a user for the harness's clients.
type ServerConfig struct {
	Settings map[string]any // as nats-server's parser returns them
	Account  string         // of the harness's clients; "" if the file has no accounts
	Open     bool           // clients need no credentials
	Token    string         // that every client needs; "" for none
	// Credentials is the file of a user, for accounts in JWTs; "" for none.
	Credentials string
	// Logins are such files for further accounts, by the account's public key.
	Logins map[string]string `json:",omitempty"`
	// System is the system account; "" if the file names none.
	System string `json:",omitempty"`
	// Gateway and Leafnodes are those blocks without addresses. They apply where the topology has such links.
	Gateway, Leafnodes Settings `json:",omitempty"`
	// Resolver is the block of a full resolver without its folder. If it is set, it replaces
	// the memory resolver in Settings, so that accounts can be pushed.
	Resolver Settings `json:",omitempty"`
	// Streams has the accounts that do not take every stream.
	Streams map[string]StreamRules `json:",omitempty"`
}

// TLS reports whether clients or routes are encrypted.
func (c *ServerConfig) TLS() bool {
	routes, _ := c.Settings["cluster"].(map[string]any)
	return c.Settings["tls"] != nil || routes["tls"] != nil
}

// Backend makes clusters.
type Backend interface {
	// Name is "docker" or "process".
	Name() string
	Capabilities() Capabilities
	// NewCluster prepares addresses, volumes and containers. It starts no daemon: see Node.Start. On
	// error it leaves nothing behind.
	NewCluster(ctx context.Context, spec Spec) (Cluster, error)
	Close() error
}

// Cluster is a set of nodes that are configured for each other.
type Cluster interface {
	Spec() Spec
	Nodes() []Node // in order n1, n2, ...
	// Collect writes logs below dir: dir/<node>/daemon.log, and dir/<node>/agent.log if there is an
	// agent. The nodes may run. It does as much as it can and joins the errors.
	Collect(ctx context.Context, dir string) error
	// Close stops the nodes and removes all resources. It may be called again, and joins the errors.
	Close(ctx context.Context) error
}

// Resizable is implemented by clusters that can have spare nodes (CapMembers).
type Resizable interface {
	// SetMembers says which nodes, spare ones included, Cluster.Nodes returns from now on.
	SetMembers(ids ...NodeID)
}

// State is what the operating system says about a node's daemon.
type State struct {
	Running   bool      `json:"running"`    // true for a paused process too
	Paused    bool      `json:"paused"`     // stopped by a signal (state T)
	PID       int       `json:"pid"`        // in the node's own namespace; 0 when not running
	StartTime uint64    `json:"start_time"` // clock ticks since boot: changes with every restart
	Started   time.Time `json:"started"`    // when Start was last called
	OOMKilled bool      `json:"oom_killed"` // the kernel killed the daemon, out of memory
	ExitCode  int       `json:"exit_code"`  // of the last process; 128+n for signal n; -1 if not known
}

// Endpoints are the URLs of a node. They stay the same across restarts.
type Endpoints struct {
	Client  string // nats://host:port
	Live    string // answers 200 if the process runs
	Ready   string // answers 200 if the node is ready
	Traffic string // answers 200 if load balancers may send clients to the node; "" for plain nats-server
	Status  string // JSON for administrators; "" for plain nats-server
	Monitor string // base URL of nats-server's monitoring, without a trailing slash
	Routes  string // host:port for the other nodes; "" if the harness cannot reach it

	Websocket string `json:",omitempty"` // host:port; "" without Spec.Websocket
}

// These signals of [Node.Signal] have the numbers of Linux on every host. macOS has other numbers for them,
// and Windows has none.
const (
	SIGCONT syscall.Signal = 18
	SIGSTOP syscall.Signal = 19
)

// Node is one member of a cluster. Its methods are safe for concurrent use.
type Node interface {
	ID() NodeID
	Endpoints() Endpoints
	State(ctx context.Context) (State, error)
	// Start starts the daemon with the same addresses, identity and volume as before. It does not wait
	// until the node is ready. It fails with ErrRunning if the daemon runs.
	Start(ctx context.Context) error
	// Signal sends SIGKILL, SIGTERM, SIGSTOP, SIGCONT, SIGHUP or SIGUSR2 to the daemon and returns when
	// the kernel has delivered it. It does not wait for the exit. It fails with ErrNotRunning if there is
	// no process.
	Signal(ctx context.Context, sig syscall.Signal) error
	// WaitExit returns when the daemon has exited and Start may be called.
	WaitExit(ctx context.Context) error
	// Logs returns the daemon's output since the first start.
	Logs(ctx context.Context) (io.ReadCloser, error)
}

// Errors that callers test for.
var (
	ErrRunning    = errors.New("the node's daemon runs already")
	ErrNotRunning = errors.New("the node's daemon does not run")
	ErrOtherKind  = errors.New("the node was made for another program")
	ErrAgentGone  = errors.New("the fault agent is gone") // it has exited, or was killed, and does not come back
)

// Usage is the size of a node's data directory.
type Usage struct {
	Files int   `json:"files"` // regular files
	Bytes int64 `json:"bytes"`
}

// Storage is implemented by nodes with a reachable data directory (CapStorage).
type Storage interface {
	Usage(ctx context.Context) (Usage, error)
	// Wipe empties the data directory and returns what was there. It fails with ErrRunning if the
	// daemon runs.
	Wipe(ctx context.Context) (Usage, error)
	// CopyStore writes the regular files of a stopped or paused node's data directory below dir.
	CopyStore(ctx context.Context, dir string) error
}

// Fillable is implemented by nodes that can begin with the store of another server.
type Fillable interface {
	// FillStore copies dir into the data directory. It fails with ErrRunning if the daemon runs.
	FillStore(ctx context.Context, dir string) error
}

// FileInfo is one regular file of a node's data directory.
type FileInfo struct {
	Path     string    `json:"path"` // relative to the data directory, with slashes
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified"`
}

// EditKind is a way to damage a file.
type EditKind string

// Ways to damage a file.
const (
	EditWrite    EditKind = "write"    // writes Data at Offset
	EditTruncate EditKind = "truncate" // cuts the file off at Offset
	EditRemove   EditKind = "remove"   // deletes the file
	EditAppend   EditKind = "append"   // adds Data at the end and syncs it; creates a file that is missing
)

// Edit damages one file.
type Edit struct {
	Path   string   `json:"path"`
	Kind   EditKind `json:"kind"`
	Offset int64    `json:"offset"`
	Data   []byte   `json:"data,omitempty"`
	// Running allows the edit while the daemon runs.
	Running bool `json:"running,omitempty"`
}

// Edited is the effect of an edit, as read from the file.
type Edited struct {
	Path       string   `json:"path"`
	Kind       EditKind `json:"kind"`
	Offset     int64    `json:"offset"`
	Before     []byte   `json:"before"` // some bytes from Offset on
	After      []byte   `json:"after"`
	SizeBefore int64    `json:"size_before"`
	SizeAfter  int64    `json:"size_after"`
}

// Editable is implemented by nodes whose files can be read and damaged (CapStorage).
type Editable interface {
	Files(ctx context.Context) ([]FileInfo, error)
	// ReadFile returns up to n bytes from offset on, 32 KiB at most.
	ReadFile(ctx context.Context, path string, offset int64, n int) ([]byte, error)
	// Edit damages a file. It fails with ErrRunning if the daemon runs, and if the edit would change
	// nothing.
	Edit(ctx context.Context, e Edit) (Edited, error)
}

// Replaceable is implemented by nodes that can be upgraded or downgraded.
type Replaceable interface {
	// Replace makes every later Start run s, with the same arguments, addresses, identity and volume.
	// It fails with ErrRunning if the daemon runs, and with ErrOtherKind if s is another program. The
	// log keeps the output of earlier builds.
	Replace(ctx context.Context, s Build) error
}

// Commanded is implemented by nodes on whose host an administrator can run other commands of the
// daemon's program (CapCommands).
type Commanded interface {
	// Command runs the program with these arguments, and with the daemon's settings as environment
	// variables. It returns what the program printed. The end of ctx kills it.
	Command(ctx context.Context, args ...string) (output string, exit int, err error)
}

// Agent is the fault agent beside a node. Package agent defines its methods.
type Agent interface {
	// Call sends a request and waits for the response. params and result are encoded as JSON; result
	// may be nil.
	Call(ctx context.Context, method string, params, result any) error
}

// Agented is implemented by nodes with a fault agent (CapPartition, CapNetwork).
type Agented interface {
	Agent() Agent
	// PeerAddr is the node's IP address on the cluster's own network.
	PeerAddr() string
}

// Authority signs certificates. Both parts are PEM. The key is a secret and must not get into any
// evidence.
type Authority struct{ Cert, Key []byte }

// RouteUser is the user name of routes.
const RouteUser = "unibus"

// Trust holds a cluster's certificate authorities, and the password of its routes. Without
// authorities the cluster uses plain text.
type Trust struct {
	RoutePassword string // a secret

	Client      Authority // signs the certificates for clients
	Route       Authority // signs the certificates for routes
	ClientRoots []byte    // PEM; what the clients of the harness trust when they connect
}

// Secured is implemented by clusters that support TLS.
type Secured interface {
	Trust() Trust
	// SetTrust replaces the authorities. It changes no file of a node (see Rekeyed) and no connection.
	SetTrust(Trust)
}

// File names of a node's secrets. The certificates are the same for every build.
const (
	FileClientCert = "tls.crt"     // for clients
	FileClientKey  = "tls.key"     //
	FileClientCA   = "tls-ca.crt"  // a bundle
	FileRouteCert  = "cluster.crt" // for other nodes, in both directions
	FileRouteKey   = "cluster.key" //
	FileRouteCA    = "cluster-ca.crt"

	FileRoutePassword = "cluster.pass" // of membershipd
	FileStaticKeys    = "static.keys"  // of membershipd
)

// Rekeyed is implemented by nodes whose secrets can be replaced at any time. They last across
// restarts.
type Rekeyed interface {
	// Hosts returns the names and addresses that the node's certificates must cover.
	Hosts() []string
	// PutSecrets replaces files by name (FileClientCert, ...), if possible all at once. membershipd
	// notices the change by itself; nats-server needs SIGHUP.
	PutSecrets(ctx context.Context, files map[string][]byte) error
}

// MemoryLimited is implemented by nodes whose memory can be limited (CapMemory).
type MemoryLimited interface {
	// ExhaustMemory lowers the daemon's memory limit until the kernel has killed the daemon. After the
	// next start there is no limit.
	ExhaustMemory(ctx context.Context) error
}

// Asserting is implemented by nodes whose daemon can report the assertions in its code: those of the
// Antithesis SDK, which nats-server has too.
type Asserting interface {
	// Assertions returns the reports of all its runs as the SDK writes them, one JSON object a line. It
	// returns nothing for a daemon without assertions.
	Assertions(ctx context.Context) ([]byte, error)
}

// Find returns the node with that id, or nil.
func Find(c Cluster, id NodeID) Node {
	for _, n := range c.Nodes() {
		if n.ID() == id {
			return n
		}
	}
	return nil
}

// ReadLog returns the output of a node so far.
func ReadLog(ctx context.Context, n Node) ([]byte, error) {
	log, err := n.Logs(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // read-only
	return io.ReadAll(log)
}

// IDs returns the IDs of all nodes in order.
func IDs(c Cluster) []NodeID {
	var ids []NodeID
	for _, n := range c.Nodes() {
		ids = append(ids, n.ID())
	}
	return ids
}
