package agent

import (
	"math"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Methods of the agent.
const (
	Hello Method[None, HelloResult] = "hello"
	Renew Method[None, RenewResult] = "renew" // extends the lease of every fault in force

	ReadProcess Method[None, Process]         = "read-process"
	Signal      Method[SignalParams, Process] = "signal" // returns when the signal has taken effect

	ReadCounters Method[None, Counters] = "read-counters"

	ReadUsage Method[None, cluster.Usage]                = "read-usage" // size of the data directory
	ListFiles Method[None, []cluster.FileInfo]           = "list-files"
	ReadFile  Method[ReadFileParams, []byte]             = "read-file"
	EditFile  Method[cluster.Edit, cluster.Edited]       = "edit-file"  // refused while the daemon runs
	WipeData  Method[None, cluster.Usage]                = "wipe-data"  // refused while the daemon runs
	ProbeDisk Method[ProbeDiskParams, cluster.DiskProbe] = "probe-disk" // writes, syncs and reads a file

	SetNetworkFault   Method[NetworkFault, NetworkFaultState] = "set-network-fault"
	ReadNetworkFault  Method[FaultID, NetworkFaultState]      = "read-network-fault"
	ClearNetworkFault Method[FaultID, None]                   = "clear-network-fault" // all, for an empty ID

	Dial       Method[DialParams, DialResult]             = "dial"    // one TCP connection attempt
	Resolve    Method[ResolveParams, ResolveResult]       = "resolve" // one question to the name server
	ListenUDP  Method[ListenUDPParams, ListenUDPResult]   = "listen-udp"
	SendUDP    Method[SendUDPParams, SendUDPResult]       = "send-udp"
	CollectUDP Method[CollectUDPParams, CollectUDPResult] = "collect-udp" // closes the listener

	SetClock  Method[ClockSkew, ClockState] = "set-clock" // the zero value puts the clock right
	ReadClock Method[None, ClockState]      = "read-clock"

	SetLimit      Method[LimitParams, LimitState]                  = "set-limit"
	ReadLimit     Method[ResourceParams, LimitState]               = "read-limit"
	ClearLimit    Method[ResourceParams, LimitState]               = "clear-limit"
	ExhaustMemory Method[ExhaustMemoryParams, ExhaustMemoryResult] = "exhaust-memory"
)

// HelloResult describes the agent.
type HelloResult struct {
	Version string  `json:"version"`
	PID     int     `json:"pid"`    // the agent's own, in the node's PID namespace
	Kernel  string  `json:"kernel"` // the release that uname prints
	Lease   float64 `json:"lease"`  // seconds
}

// RenewResult lists the network faults that were renewed, and those whose lease had run out before.
// A lapsed fault stays healed: packets have passed meanwhile.
type RenewResult struct {
	Renewed []string `json:"renewed,omitempty"`
	Lapsed  []string `json:"lapsed,omitempty"`
}

// Process is the daemon's process, as /proc shows it.
type Process struct {
	Running   bool   `json:"running"` // true for a paused process, false for a zombie
	Paused    bool   `json:"paused"`  // stopped by a signal (state T)
	PID       int    `json:"pid"`
	StartTime uint64 `json:"start_time"` // clock ticks since boot: changes with every restart
	Comm      string `json:"comm"`

	Usage cluster.ProcessUsage `json:"usage"`
}

// Counters are what the kernel has counted for a process since its start.
type Counters struct {
	Processor time.Duration `json:"processor_ns"`
	Syscalls  uint64        `json:"syscalls"` // that read or write; 0 if the kernel does not count them
	Written   uint64        `json:"written"`  // bytes, to files and sockets
	Read      uint64        `json:"read"`     // bytes, from them
	PeakRSS   uint64        `json:"peak_rss"` // bytes
}

// SignalParams names SIGKILL, SIGTERM, SIGSTOP, SIGCONT, SIGHUP or SIGUSR2. The agent waits for the
// effect of SIGKILL, SIGSTOP and SIGCONT.
type SignalParams struct {
	Signal int `json:"signal"`
}

// ReadFileParams names a piece of a file in the data directory.
type ReadFileParams struct {
	Path   string `json:"path"` // relative, with slashes
	Offset int64  `json:"offset"`
	Bytes  int    `json:"bytes"` // 1 to 32768
}

// ProbeDiskParams says where in the data directory the probe writes its file.
type ProbeDiskParams struct {
	Under string `json:"under"` // a directory, relative, with slashes; "" for the data directory itself
}

// Action is what a network fault does to packets.
type Action string

// Actions of network faults.
const (
	ActionDrop   Action = ""       // drops them
	ActionImpair Action = "impair" // applies an [Impairment] to each
	// ActionReset answers every TCP packet with RST, to the sender: open connections break, and new
	// ones are refused.
	ActionReset Action = "reset"
	// ActionRefuse aborts the node's TCP connections with all other hosts, and refuses new ones. It
	// needs both directions, and takes neither peers nor ports.
	ActionRefuse Action = "refuse"
	// ActionHalfOpen drops the packets of the TCP connections that are open when the fault begins.
	// No end gets a reset, and new connections work.
	ActionHalfOpen Action = "half-open"
)

// NetworkFault acts on packets from (In) and to (Out) the peers. It replaces the fault with its ID.
type NetworkFault struct {
	ID    string   `json:"id"`
	Peers []string `json:"peers"` // IPv4 addresses; none means every address, and requires ports
	In    bool     `json:"in"`
	Out   bool     `json:"out"`
	// OwnPorts and PeerPorts limit the fault to packets that use one of these ports, at the node's
	// end or at the peer's. Without peers only one of the two may be set.
	OwnPorts  []int  `json:"own_ports,omitempty"`
	PeerPorts []int  `json:"peer_ports,omitempty"`
	Action    Action `json:"action,omitempty"`
	// ProbePort, for ActionHalfOpen, is a TCP port of the peers. The agent opens a connection to it on
	// each peer before the fault begins, so that there is always one to observe.
	ProbePort int `json:"probe_port,omitempty"`
	Impairment
}

// Impairment is what a link does to each packet. Chances are per thousand; all can be combined.
type Impairment struct {
	Loss      int `json:"loss,omitempty"`
	Duplicate int `json:"duplicate,omitempty"` // outgoing packets only
	Corrupt   int `json:"corrupt,omitempty"`   // flips one bit behind the IP header
	Reorder   int `json:"reorder,omitempty"`   // skips the delay and so overtakes; requires a delay
	// DelayMS +- JitterMS milliseconds delay each packet. The order stays.
	DelayMS  float64 `json:"delay_ms,omitempty"`
	JitterMS float64 `json:"jitter_ms,omitempty"`
	// RateKbit limits each direction, all peers together, to so many 1000 bits of IP packets a second.
	// A packet that would wait longer than 0.4 s is dropped.
	RateKbit int    `json:"rate_kbit,omitempty"`
	Seed     uint64 `json:"seed,omitempty"` // of all chances
}

// FaultID names a network fault.
type FaultID struct {
	ID string `json:"id"`
}

// NetworkFaultState is a network fault as the kernel has it. Counts are packets since it began.
type NetworkFaultState struct {
	ID         string `json:"id"`
	Present    bool   `json:"present"`       // false if there is no such fault, or its lease ran out
	Via        string `json:"via,omitempty"` // "nft" or "nfqueue"
	DroppedIn  uint64 `json:"dropped_in"`
	DroppedOut uint64 `json:"dropped_out"`
	SeenIn     uint64 `json:"seen_in"` // matched by the rules, dropped or not
	SeenOut    uint64 `json:"seen_out"`
	Delayed    uint64 `json:"delayed"`
	Duplicated uint64 `json:"duplicated"`
	Corrupted  uint64 `json:"corrupted"`
	Reordered  uint64 `json:"reordered"` // overtook others
	Overrun    uint64 `json:"overrun"`   // exceeded a limited rate; also counted as dropped
	Overflow   uint64 `json:"overflow"`  // lost by the kernel because the agent was too slow: unwanted
	// Connections is how many connections a half-open fault cut off. The agent itself had opened
	// Probes of them. Unanswered of those have sent data that was not acknowledged.
	Connections int     `json:"connections,omitempty"`
	Probes      int     `json:"probes,omitempty"`
	Unanswered  int     `json:"unanswered,omitempty"`
	SinceMS     float64 `json:"since_ms,omitempty"` // age of the rules in the kernel
	Remaining   float64 `json:"remaining"`          // seconds of lease left, of the first peer to expire
}

// DialParams asks for one TCP connection attempt from the node's network namespace.
type DialParams struct {
	Address   string `json:"address"`    // host:port
	TimeoutMS int    `json:"timeout_ms"` // 0 means one second
}

// DialResult is how the attempt ended.
type DialResult struct {
	Connected bool    `json:"connected"`
	Answered  bool    `json:"answered"` // connected or refused: packets pass both ways
	Reset     bool    `json:"reset"`    // a RST came
	Error     string  `json:"error,omitempty"`
	TookMS    float64 `json:"took_ms"`
}

// ResolveParams asks the node's own name server for the addresses of a name.
type ResolveParams struct {
	Name      string `json:"name"`
	TimeoutMS int    `json:"timeout_ms"` // 0 means one second
}

// ResolveResult is the answer.
type ResolveResult struct {
	Addresses []string `json:"addresses,omitempty"`
	Error     string   `json:"error,omitempty"`
	TookMS    float64  `json:"took_ms"`
}

// ListenUDPParams opens a listener for numbered datagrams, which measure what a link does to
// packets.
type ListenUDPParams struct {
	ID string `json:"id"`
}

// ListenUDPResult is the listener's port, on all addresses of the node.
type ListenUDPResult struct {
	Port int `json:"port"`
}

// SendUDPParams sends numbered datagrams to a listener as fast as possible. They have no UDP
// checksum, so that corrupted ones arrive.
type SendUDPParams struct {
	Address string `json:"address"` // host:port of the listener
	Count   int    `json:"count"`   // 1 to 10,000
	Bytes   int    `json:"bytes"`   // of each, without headers: 32 to 1400
	// FromPort is the sender's port, so that a fault on that port hits the datagrams; 0 for any.
	FromPort int `json:"from_port,omitempty"`
}

// SendUDPResult is how many datagrams the node's kernel took, including those that a rule dropped.
type SendUDPResult struct {
	Sent int `json:"sent"`
}

// CollectUDPParams waits for Want different datagrams, for QuietMS without a new one, or for
// BoundMS.
type CollectUDPParams struct {
	ID      string  `json:"id"`
	Want    int     `json:"want"`
	QuietMS float64 `json:"quiet_ms"`
	BoundMS float64 `json:"bound_ms"`
}

// CollectUDPResult is what arrived.
type CollectUDPResult struct {
	Received   int     `json:"received"`   // different datagrams, intact
	Duplicated int     `json:"duplicated"` // repetitions of a received one
	Corrupted  int     `json:"corrupted"`
	Reordered  int     `json:"reordered"` // arrived after a later one
	MinMS      float64 `json:"min_ms"`    // time from sender to receiver
	MedianMS   float64 `json:"median_ms"`
	MaxMS      float64 `json:"max_ms"`
	// FirstMS and LastMS are the arrivals of the first and the last datagram on the machine's
	// monotonic clock. Bytes counts the IP packets after the first.
	FirstMS float64 `json:"first_ms"`
	LastMS  float64 `json:"last_ms"`
	Bytes   int     `json:"bytes"`
}

// ClockSkew is how the daemon's CLOCK_REALTIME is wrong until the lease runs out, also after a
// restart. Its parts add up. Drift and strobe begin with the call. Monotonic clocks stay
// right.
type ClockSkew struct {
	OffsetSeconds int64 `json:"offset_seconds"`
	DriftPPM      int64 `json:"drift_ppm,omitempty"` // too fast, in millionths; negative means too slow
	// A strobing clock is right, SwingMS ahead, right and SwingMS behind, for PeriodMS each.
	SwingMS  int64 `json:"swing_ms,omitempty"`
	PeriodMS int64 `json:"period_ms,omitempty"`
}

// Ahead returns how far the clock is ahead when elapsed has passed since the skew began.
func (s ClockSkew) Ahead(elapsed time.Duration) time.Duration {
	ahead := time.Duration(s.OffsetSeconds)*time.Second + time.Duration(float64(elapsed)*float64(s.DriftPPM)/1e6)
	if s.PeriodMS > 0 {
		period, swing := time.Duration(s.PeriodMS)*time.Millisecond, time.Duration(s.SwingMS)*time.Millisecond
		switch elapsed / period % 4 {
		case 1:
			ahead += swing
		case 3:
			ahead -= swing
		}
	}
	return ahead
}

// ClockState is what the agent does to the daemon's clock. Only the daemon knows what time it sees.
type ClockState struct {
	Applied   bool    `json:"applied"`   // to the running daemon, with a valid lease
	Remaining float64 `json:"remaining"` // seconds of lease left
	SinceMS   float64 `json:"since_ms"`  // since it was first applied
	ClockSkew
}

// Resource is something that the kernel counts for the daemon and limits.
type Resource string

// Resources that can be limited.
const (
	CPU         Resource = "cpu"         // thousandths of a processor
	Descriptors Resource = "descriptors" // open files and sockets
	Threads     Resource = "threads"
)

// Unlimited is a limit that does not exist.
const Unlimited uint64 = math.MaxUint64

// ResourceParams names a resource.
type ResourceParams struct {
	Resource Resource `json:"resource"`
}

// LimitParams limits a resource of the daemon until the lease runs out, also after a restart.
type LimitParams struct {
	Resource Resource `json:"resource"`
	// Limit is the new limit. 0 means what is in use at the moment, so that nothing is left. When the
	// daemon releases some of it, the agent lowers the limit within half a second. CPU needs a limit
	// of 10 or more.
	Limit uint64 `json:"limit"`
}

// LimitState is what the kernel says about a resource of the running daemon.
type LimitState struct {
	Limit     uint64  `json:"limit"`
	Used      uint64  `json:"used"`      // not known for CPU
	Free      uint64  `json:"free"`      // how much more the kernel would grant; not known for CPU
	Refused   uint64  `json:"refused"`   // times that the limit was hit; not counted for descriptors
	InForce   bool    `json:"in_force"`  // the agent has limited the running daemon
	Ended     bool    `json:"ended"`     // the limited daemon has exited, and the agent has not limited a new one yet
	SinceMS   float64 `json:"since_ms"`  // since the agent set the limit; 0 if it did not
	Remaining float64 `json:"remaining"` // seconds of lease left
}

// ExhaustMemoryParams lowers the daemon's memory limit until the kernel kills the daemon. After
// BoundMS (up to 60,000) the agent gives up and lifts the limit.
type ExhaustMemoryParams struct {
	BoundMS int `json:"bound_ms"`
}

// ExhaustMemoryResult is what the daemon's control group counted. A restarted daemon has a
// new group without a limit.
type ExhaustMemoryResult struct {
	Kills  uint64  `json:"kills"`  // by the kernel's OOM killer
	Failed uint64  `json:"failed"` // allocations that hit the limit (cgroup v1 only)
	Limit  uint64  `json:"limit"`  // the last one, in bytes
	Usage  uint64  `json:"usage"`  // in bytes, before
	TookMS float64 `json:"took_ms"`
}
