package semantics

import "time"

// This file has the tolerances that the checkers allow the system under test, in nanoseconds. They
// are grouped by the guarantee that they relax. A guarantee can have several, because the checkers
// read different histories. Each comment names, in parentheses, the packages that use the tolerance:
//
//	check    the operations of a fixed workload
//	ledger   operations and read-backs of any stream, with its configuration
//	model    every request and response, and an audit after the faults
//	conduct  an application's traffic; it checks the application
//
// A value is a chosen margin, unless its comment derives it. Workload rates, and nats-server's defaults and retry
// timers, are defined next to the rules that use them.
//
// Each tolerance is tested with one history just inside it and one just outside, in
// tolerances_test.go of package check or model. A new value changes the verdicts of stored bundles,
// so it needs a row in reports/internal/judge/revisions.go.

const (
	second      = int64(time.Second)
	millisecond = int64(time.Millisecond)
)

// The cluster serves its clients, except around a fault.
const (
	// Aftermath is how long a fault may still disturb clients after the cluster has converged
	// (ledger, model). It also applies before a node stops, because the node disconnects its
	// clients first.
	Aftermath = 5 * second
	// AbruptNodeEvent is how long before its recorded time a kill, an exit or a start may disturb
	// clients (model). It is shorter than Aftermath, because the node does not disconnect its
	// clients first.
	AbruptNodeEvent = 1 * second
	// Election is how long a Raft group may be unstable after a request has changed its leader or
	// peers (model). Unlike Aftermath, it is measured from the request, so it includes the election
	// itself.
	Election = 15 * second
	// Reconnection is the equivalent of Aftermath for core NATS requests: the time for clients to
	// reconnect and resubscribe (check).
	Reconnection = 5 * second
	// AssumedConvergence is how long after a fault Reconnection begins if the history records no
	// convergence (check). The ledger treats such a fault as never ending.
	AssumedConvergence = 60 * second
	// ActionRecovery is how long after a fault the cluster may fail to carry out an operator action
	// (check). It is measured from when the fault begins to heal, so it includes convergence.
	ActionRecovery = 30 * second
	// ProbePatience is how long a stream may leave probes of a subject unanswered when there is no
	// fault (check).
	ProbePatience = 10 * second
	// ClientPatience is how long a client's consecutive requests may go unanswered when there is no
	// fault (check). It is the default timeout of a JetStream request in nats.go.
	ClientPatience = 5 * second
	// RetryPause is the longest time between two requests that count as consecutive (check). A
	// consumer's client looks its consumer up between two pulls, which times out after 2 s.
	RetryPause = 3 * second
	// SilenceBeforeFault is how long before a fault a request may have been sent, and still have been
	// dropped by that fault (check).
	SilenceBeforeFault = 2 * second
	// PingTimeout is how long a test client waits for the answer to a ping before it closes its
	// connection (check). It is PingInterval times MaxPings of package client.
	PingTimeout = 2 * second
	// LastSuccess is how long before the end of a window a client's last successful operation may
	// be (check). A claim can override it.
	LastSuccess = 5 * second
	// ReadyGrace is how long a node may report ready while no client can write or log in, since it
	// needs time to detect that (check). A claim can override it.
	ReadyGrace = 5 * second
)

// An acknowledged message leaves a work queue or an interest stream.
const (
	// JobRemoval is how long a job (a work-queue message) may stay after its last confirmed ack
	// (check). An ack up to this long after a fault also counts as near the fault.
	JobRemoval = 15 * second
	// JobRemovalNearFault replaces JobRemoval for an ack near a fault. If the leader fails before
	// it removes the job, the job stays until nats-server's periodic scan for acked messages, which
	// takes up to two and a half minutes.
	JobRemovalNearFault = 150*second + JobRemoval
	// AckBeforeFault is how long before a fault an ack counts as near the fault, since the leader
	// needs time to remove the job.
	AckBeforeFault = 2 * second
	// RemovalGrace is how long a message may stay after its last ack (ledger). No longer tolerance
	// is needed for faults, because the client waits for nats-server's periodic scan before the
	// read-back.
	RemovalGrace = 2 * second
	// AuditRemovalGrace is how long a stream may keep a message that no consumer needs (model). It is
	// measured from when the audit saw the consumers idle, not from the ack.
	AuditRemovalGrace = 5 * MaxPropagationDelay / 2
)

// A message expires after max_age or its TTL.
const (
	// ExpiryGrace is how long an expired message may stay in its stream (ledger, model). The whole
	// time must be free of faults, because a restart or a new leader resets the timers.
	ExpiryGrace = 5 * second
	// KeyExpiry is how late a key may expire (check). The checker ignores faults, so this includes
	// time for an election. A claim can override it.
	KeyExpiry = 10 * second
	// ExpiredTakesRoom is how long an expired message may still count towards a limit and displace
	// another message (model). The expiry timer ticks once a second. ExpiryGrace allows the expired
	// message to stay; this allows the displaced message to be missing.
	ExpiredTakesRoom = 2 * MaxPropagationDelay
)

// A change reaches all nodes.
const (
	// ChangeSpreads is how long an operator's change may take to reach all nodes after a probe has
	// seen its effect (ledger).
	ChangeSpreads = 500 * millisecond
	// MaxPropagationDelay is how long a change may take to reach all nodes when there is no fault (model).
	// The model has no probes, so it is measured from the response to the request.
	MaxPropagationDelay = 1 * second
	// PauseSpreads is how long after its confirmation a consumer pause may take effect (check). It
	// is not extended for faults, so it allows for a new consumer leader that learns of the pause
	// late.
	PauseSpreads = 2 * second
)

// A consumer delivers what is pending, and only that.
const (
	// JobRedelivery is how long a work queue may take to redeliver a job that got no response
	// (check). It is twice the ack_wait of the workload's consumers.
	JobRedelivery = 10 * second
	// ConsumerStall is how long a consumer with pending messages may have delivered nothing at the
	// end of a run (ledger). The clients wait longer than this. For a redelivery, the consumer's
	// ack_wait is added.
	ConsumerStall = 20 * second
	// LateRedelivery is how long a consumer may go on sending new messages while a redelivery is due (ledger).
	LateRedelivery = 10 * second
	// AuditStall is how long a consumer with pending messages may deliver nothing (model). It
	// applies only during the audit, when the faults are over and a client is requesting messages.
	AuditStall = 10 * second
	// InTransit is how long a delivery may take to arrive, and so how far deliveries to different
	// clients may be reordered (ledger).
	InTransit = 3 * second
	// PinInTransit is how long a message sent under a priority group's previous pin may still
	// arrive (check). It is measured from the first arrival under the next pin.
	PinInTransit = 1 * second
)

// A connected subscriber gets each message of core NATS once.
const (
	// CoreSettles is how long subscriptions take to propagate and messages take to arrive (check).
	// A subscriber must get a message only if it was connected for this long before and after the
	// publish.
	CoreSettles = 1 * second
	// ReconnectLag is how late a client may record a change of its connection (model). A client
	// that moves to another node may receive a message twice.
	ReconnectLag = 1 * second
)

// A stream stores a message once within its duplicate window.
const (
	// LateArrival is how late a publish that got no response may reach its stream, if the history
	// shows nothing else about it (ledger). By then it may be outside the duplicate window, or
	// displace another message.
	LateArrival = 30 * second
	// MissedJobs is how long a node that has returned may still lack new jobs (check). The node
	// never learns the message ID of a job that is completed in that time.
	MissedJobs = 15 * second
)

// Replicas, mirrors and sources have the messages of their stream.
const (
	// CopyLag is how long an undisturbed mirror or source may take to copy a message (ledger, model).
	// A message that left the origin sooner need not be copied.
	CopyLag = 5 * second
	// ReplicaReportAge is how stale a node's report of a replica may be when it is recorded
	// (check). The report may include messages that have expired since.
	ReplicaReportAge = 2 * second
	// ReplicaUnreported is how long a node may omit a stream while it reports on other streams
	// (check). After that, the node counts as having no replica.
	ReplicaUnreported = 10 * second
)

// A schedule fires at its time.
const (
	// ScheduleGrace is how late a schedule may fire, with or without faults (check). Only a leader
	// fires schedules, and there may be several elections in a row.
	ScheduleGrace = 30 * second
	// AuditScheduleGrace is how late a schedule may fire (model). It applies only during the audit, when
	// the faults are over.
	AuditScheduleGrace = 10 * second
)

// Nothing happens before its time.
const (
	// ClockSlack is how much the clocks of clients and nodes may differ without a fault (check, ledger, model).
	ClockSlack = 100 * millisecond
	// StartTimeSlack is the margin around opt_start_time in which a message may count as either
	// before or after it (check, ledger). The server uses the message's timestamp, and the checker
	// the time of the publish.
	StartTimeSlack = 1 * second
)

// A server exits when the plan makes it, and only then.
const (
	// StopLimit is how long a server may take to exit after SIGTERM (check). The harness waits that long.
	StopLimit = 30 * second
	// ExitGrace is how long after a fault ends a server may exit because of it (check). The server
	// has to detect the fault and shut down.
	ExitGrace = 30 * second
	// ExitNotice is how long after a step that ends a server the exit may be recorded (check). It
	// covers only the time that the backend needs to detect the exit.
	ExitNotice = 2 * second
)

// An application keeps working.
const (
	// AppAftermath is how long elections and reconnects may continue after a fault (conduct).
	// Unlike Aftermath, it is measured from the end of the fault, so it includes convergence.
	AppAftermath = 15 * second
	// AppKeptWaiting is how long a handler's publish must have waited for its ack before the
	// handler is allowed to exceed its ack_wait (conduct). A cluster may be slow long after a
	// fault.
	AppKeptWaiting = 1 * second
	// AppLastMessages is the time before an application stops in which it need not receive newly
	// published messages (conduct).
	AppLastMessages = 1 * second
)
