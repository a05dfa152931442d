package cluster

import (
	"cmp"
	"slices"
	"syscall"
)

// Server describes how the programs under test, membershipd and plain nats-server, differ. Code that handles both
// should use these methods instead of comparing [Kind] values.
type Server interface {
	// Buckets returns the number of key-value buckets that the program creates for its own use. A cluster has
	// converged only when each of them has a leader and all its replicas.
	Buckets() int
	// HasControlAPI reports whether users and settings are changed through requests to the program.
	HasControlAPI() bool
	// MinNodes returns the smallest cluster size that the program supports.
	MinNodes() int
	// Promises reports whether the program gives a guarantee that plain nats-server does not.
	Promises(Promise) bool
	// Takes reports whether the program supports a signal.
	Takes(syscall.Signal) bool
}

// Promise is a guarantee that only some programs under test give.
type Promise string

// Guarantees that a program may give.
const (
	// RepairsStore means that a node restores lost or damaged data from the other replicas.
	RepairsStore Promise = "repairs-store"
	// RefusesForeignStore means that a node refuses to start on another node's data directory.
	RefusesForeignStore Promise = "refuses-foreign-store"
	// GuardsClock means that a node with a wrong clock lets no message expire early.
	GuardsClock Promise = "guards-clock"
	// ReadyNeedsQuorum means that a node without a quorum reports the missing quorum as its reason for not being
	// ready.
	ReadyNeedsQuorum Promise = "ready-needs-quorum"
	// ReloadsCertificates means that a node loads new certificates without a signal, and rejects invalid certificates.
	ReloadsCertificates Promise = "reloads-certificates"
	// ServesDuringElections means that load balancers have an endpoint which elections do not affect.
	ServesDuringElections Promise = "serves-during-elections"
	// SurvivesPowerFailure means that with sync_interval set to always, the cluster tolerates a power failure on all
	// nodes at once.
	SurvivesPowerFailure Promise = "survives-power-failure"
	// DocumentsExits means that exit codes have a documented meaning: 0 after SIGTERM, 1 for a wrong
	// clock, 2 for invalid settings.
	DocumentsExits Promise = "documents-exits"
	// DetectsSilence means that an unresponsive leader is replaced before nats-server's own timeouts expire.
	DetectsSilence Promise = "detects-silence"
)

// Server returns the properties of this kind of program.
func (k Kind) Server() Server {
	signals := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, SIGSTOP, SIGCONT, sighup}
	if k == Membershipd {
		return serverTraits{buckets: 6, controlAPI: true, minNodes: 3, signals: signals, promises: []Promise{
			RepairsStore, RefusesForeignStore, GuardsClock, ReadyNeedsQuorum, ReloadsCertificates,
			ServesDuringElections, SurvivesPowerFailure, DocumentsExits, DetectsSilence,
		}}
	}
	return serverTraits{minNodes: 1, signals: append(signals, SIGUSR2)}
}

// sighup is SIGHUP with its Linux number on every host, like [SIGSTOP].
const sighup syscall.Signal = 1

// serverTraits implements [Server].
type serverTraits struct {
	buckets, minNodes int
	controlAPI        bool
	promises          []Promise
	signals           []syscall.Signal
}

func (s serverTraits) Buckets() int                  { return s.buckets }
func (s serverTraits) HasControlAPI() bool           { return s.controlAPI }
func (s serverTraits) MinNodes() int                 { return s.minNodes }
func (s serverTraits) Promises(p Promise) bool       { return slices.Contains(s.promises, p) }
func (s serverTraits) Takes(sig syscall.Signal) bool { return slices.Contains(s.signals, sig) }

// DefaultAccount is the account that clients use when the user supplies no configuration, with either program.
const DefaultAccount = "BUS"

// Account returns the default account of the harness's clients, under the name that the nodes report.
func (s Spec) Account() string {
	if s.Config == nil {
		return DefaultAccount
	}
	return cmp.Or(s.Config.Account, "$G") // $G is nats-server's global account
}
