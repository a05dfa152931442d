package cluster

import (
	"cmp"
	"slices"
	"syscall"
)

// Server is what differs between the programs under test. Code that is about both asks it, and does
// not compare kinds.
type Server interface {
	// Buckets is the number of key-value buckets that the program keeps for itself. A cluster has
	// converged only when they all have a leader and their replicas.
	Buckets() int
	// HasControlAPI reports whether users and settings are changed through requests to the program.
	HasControlAPI() bool
	// MinNodes is the size of the smallest cluster.
	MinNodes() int
	// Promises reports whether the program promises something beyond what nats-server does.
	Promises(Promise) bool
	// Takes reports whether the program has a use for a signal.
	Takes(syscall.Signal) bool
}

// Promise is something that not every program under test guarantees.
type Promise string

// Promises of programs.
const (
	// RepairsStore means that a node replaces lost or damaged data with that of the other replicas.
	RepairsStore Promise = "repairs-store"
	// RefusesForeignStore means that a node does not start on the data of another one.
	RefusesForeignStore Promise = "refuses-foreign-store"
	// GuardsClock means that a node with a wrong clock lets no message expire early.
	GuardsClock Promise = "guards-clock"
	// ReadyNeedsQuorum means that a node without a quorum gives that as the reason why it is not
	// ready.
	ReadyNeedsQuorum Promise = "ready-needs-quorum"
	// ReloadsCertificates means that a node notices new certificates by itself, and refuses invalid
	// ones.
	ReloadsCertificates Promise = "reloads-certificates"
	// ServesDuringElections means that load balancers have an endpoint which elections do not affect.
	ServesDuringElections Promise = "serves-during-elections"
	// SurvivesPowerFailure means that with sync_interval always, all nodes may lose power at once.
	SurvivesPowerFailure Promise = "survives-power-failure"
	// DocumentsExits means that exit codes have a documented meaning: 0 after SIGTERM, 1 for a wrong
	// clock, 2 for invalid settings.
	DocumentsExits Promise = "documents-exits"
	// DetectsSilence means that a silent leader is replaced before nats-server's own timers expire.
	DetectsSilence Promise = "detects-silence"
)

// Server describes the program.
func (k Kind) Server() Server {
	signals := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, SIGSTOP, SIGCONT, sighup}
	if k == Membershipd {
		return server{buckets: 6, controlAPI: true, minNodes: 3, signals: signals, promises: []Promise{
			RepairsStore, RefusesForeignStore, GuardsClock, ReadyNeedsQuorum, ReloadsCertificates,
			ServesDuringElections, SurvivesPowerFailure, DocumentsExits, DetectsSilence,
		}}
	}
	return server{minNodes: 1, signals: append(signals, SIGUSR2)}
}

// sighup has the number of Linux, like [SIGSTOP].
const sighup syscall.Signal = 1

type server struct {
	buckets, minNodes int
	controlAPI        bool
	promises          []Promise
	signals           []syscall.Signal
}

func (s server) Buckets() int                  { return s.buckets }
func (s server) HasControlAPI() bool           { return s.controlAPI }
func (s server) MinNodes() int                 { return s.minNodes }
func (s server) Promises(p Promise) bool       { return slices.Contains(s.promises, p) }
func (s server) Takes(sig syscall.Signal) bool { return slices.Contains(s.signals, sig) }

// DefaultAccount is the account of clients in the harness's own configuration, with both programs.
const DefaultAccount = "BUS"

// Account returns the usual account of the harness's clients, as nodes name it.
func (s Spec) Account() string {
	if s.Config == nil {
		return DefaultAccount
	}
	return cmp.Or(s.Config.Account, "$G") // nats-server's name where a configuration has no accounts
}
