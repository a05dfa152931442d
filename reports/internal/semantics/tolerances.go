package semantics

import "time"

// This file has the times by which a judge excuses the system under test, in ns. They are grouped by the
// promise that they soften. One promise can have several, because the judges read different records:
//
//	check    the operations of a fixed workload
//	ledger   operations and read-backs of any stream, with its configuration
//	model    every request and answer on the wire, and an audit after the faults
//	conduct  an application's traffic; it judges the application
//
// A value is a chosen margin, unless its comment derives it. Defaults and retry timers of nats-server, and
// the pace of workloads, stand with the rules that use them.
//
// Each has a history on either side, in tolerances_test.go of package check or model. A new value changes
// the verdicts of stored bundles, so it needs a row in reports/revisions.go.

const (
	second      = int64(time.Second)
	millisecond = int64(time.Millisecond)
)

// The cluster serves its clients, except around a fault.
const (
	// Aftermath is how long a fault may disturb clients once the cluster has converged (ledger, model). It
	// also counts before a node stops, since the node sends its clients away first.
	Aftermath = 5 * second
	// AbruptNodeEvent is how long before its event a kill, an exit or a start may disturb clients (model).
	// It is shorter than Aftermath, because such a node sends no clients away.
	AbruptNodeEvent = 1 * second
	// Election is how long a group may be in disorder after a request has changed its leader or peers
	// (model). Unlike Aftermath it counts from the request, so it includes the election itself.
	Election = 15 * second
	// Reconnection is Aftermath for requests of core NATS: clients connect and subscribe again (check).
	Reconnection = 5 * second
	// AssumedConvergence is how long after a fault Reconnection begins, if the record has no convergence
	// (check). For the ledger such a fault never ends.
	AssumedConvergence = 60 * second
	// ActionRecovery is how long after a fault the cluster may fail to carry out an operator action (check).
	// It counts from the start of the healing, so it includes the convergence.
	ActionRecovery = 30 * second
	// ProbePatience is how long a stream may leave probes of a subject unanswered, without a fault (check).
	ProbePatience = 10 * second
	// LastSuccess is how long before the end of a window a client may have had its last success (check). A
	// claim can set another time.
	LastSuccess = 5 * second
	// ReadyGrace is how long a node may report ready while no client can write or log in: it has to notice
	// that first (check). A claim can set another time.
	ReadyGrace = 5 * second
)

// An acknowledged message leaves a work queue or an interest stream.
const (
	// JobRemoval is how long a job may stay after its last confirmed ack (check). An ack that long after a
	// fault is still near it.
	JobRemoval = 15 * second
	// JobRemovalNearFault replaces JobRemoval for an ack near a fault. If the leader fails before it has
	// removed the job, that stays until nats-server looks for such jobs, every two and a half minutes.
	JobRemovalNearFault = 150*second + JobRemoval
	// AckBeforeFault is how long before a fault an ack is near it: the leader needs time to remove the job.
	AckBeforeFault = 2 * second
	// RemovalGrace is how long a message may stay after its last ack (ledger). It has no longer twin for
	// faults: the client waits for nats-server's search before it reads the stream back.
	RemovalGrace = 2 * second
	// WireRemoval is how long a stream may keep a message that no consumer needs (model). It counts from when
	// the audit saw the consumers idle, and not from the ack.
	WireRemoval = 5 * WireSpreads / 2
)

// A message expires after max_age or its TTL.
const (
	// ExpiryGrace is how long an expired message may stay in its stream (ledger, model). It must pass
	// without a fault, since timers begin anew with a restart or a new leader.
	ExpiryGrace = 5 * second
	// KeyExpiry is how late a key may expire (check). That checker does not look at faults, so this time
	// includes an election. A claim can set another one.
	KeyExpiry = 10 * second
	// ExpiredTakesRoom is how long an expired message may still displace another one (model). Its timer
	// ticks each second. ExpiryGrace excuses a message that stays; this excuses one that is gone.
	ExpiredTakesRoom = 2 * WireSpreads
)

// A change reaches all nodes.
const (
	// ChangeSpreads is how long an operator's change may take, after a probe has seen its effect (ledger).
	ChangeSpreads = 500 * millisecond
	// WireSpreads is how long a change may take, without a fault (model). The wire has no probe, so it
	// counts from the answer to the request.
	WireSpreads = 1 * second
	// PauseSpreads is how long after its confirmation the pause of a consumer may come into force (check).
	// No fault extends it, and the consumer may get a leader that hears of the pause later.
	PauseSpreads = 2 * second
)

// A consumer delivers what is pending, and only that.
const (
	// JobRedelivery is how long a work queue has to deliver an unanswered job again (check). It is twice
	// the ack_wait of the workload's consumers.
	JobRedelivery = 10 * second
	// ConsumerStall is how long a consumer with a backlog may have delivered nothing at the end (ledger).
	// The clients wait longer than that. For a redelivery, the consumer's own ack_wait is added.
	ConsumerStall = 20 * second
	// LateRedelivery is how long a consumer may go on sending new messages while a redelivery is due (ledger).
	LateRedelivery = 10 * second
	// WireStall is how long a consumer with pending messages may deliver nothing (model). It counts only
	// during the audit, when the faults are over and a client asks for messages.
	WireStall = 10 * second
	// InTransit is how long a delivery may take, and how much deliveries to different clients may overtake
	// each other (ledger).
	InTransit = 3 * second
	// PinInTransit is how long a message under an earlier pin may be on its way (check). It counts from the
	// first arrival under the next pin.
	PinInTransit = 1 * second
)

// A connected subscriber gets each message of core NATS once.
const (
	// CoreSettles is how long subscriptions take to spread, and messages to arrive (check). A subscriber
	// must be connected that long before and after a message.
	CoreSettles = 1 * second
	// ReconnectLag is how much later than a change of its connection a client may record it (model). A
	// client that moves can meet a message again.
	ReconnectLag = 1 * second
)

// A stream stores a message once within its duplicate window.
const (
	// LateArrival is how late a publish without an answer may reach its stream, where the record shows
	// nothing else of it (ledger). It may then be outside the window, or displace another message.
	LateArrival = 30 * second
	// MissedJobs is how long a node that has returned may still lack new jobs (check). It does not learn the
	// id of a job that is done meanwhile.
	MissedJobs = 15 * second
)

// Replicas, mirrors and sources have the messages of their stream.
const (
	// CopyLag is how long an undisturbed mirror or source may take to copy a message (ledger). It need not
	// have one that left the origin sooner.
	CopyLag = 5 * second
	// ReplicaReportAge is how much older than its record a node's report of a replica may be (check). It
	// may have messages that have expired since.
	ReplicaReportAge = 2 * second
	// ReplicaUnreported is how long a node may leave out a stream while it reports on others (check). After
	// that it counts as having no replica.
	ReplicaUnreported = 10 * second
)

// A schedule fires at its time.
const (
	// ScheduleGrace is how late a schedule may fire, with or without faults (check). Only a leader fires,
	// and elections repeat.
	ScheduleGrace = 30 * second
	// WireSchedule is how late it may fire (model). It counts only during the audit, when the faults are over.
	WireSchedule = 10 * second
)

// Nothing happens before its time.
const (
	// ClockSlack is how much the clocks of clients and nodes may differ without a fault (check, ledger, model).
	ClockSlack = 100 * millisecond
	// StartTimeSlack is how near to opt_start_time a message may count as before it or as after it (check,
	// ledger). The server goes by its own timestamp, and the judge by the time of the publish.
	StartTimeSlack = 1 * second
)

// A server exits when the plan makes it, and only then.
const (
	// StopLimit is how long a server may take to exit after SIGTERM (check). The harness waits that long.
	StopLimit = 30 * second
	// ExitGrace is how long after the end of a fault a server may exit because of it (check). It has to
	// notice the fault, and to shut down.
	ExitGrace = 30 * second
	// ExitNotice is how long after a step that ends a server its exit may be recorded (check). Only the
	// backend still has to notice it.
	ExitNotice = 2 * second
)

// An application keeps working.
const (
	// AppAftermath is how long elections and reconnects may go on after a fault (conduct). Unlike Aftermath
	// it counts from the end of the fault, so it includes the convergence.
	AppAftermath = 15 * second
	// AppKeptWaiting is how long a publish must wait for its ack to excuse a handler that exceeds its
	// ack_wait meanwhile (conduct). A cluster may be slow long after a fault.
	AppKeptWaiting = 1 * second
	// AppLastMessages is how long before its end an application need not get what is published (conduct).
	AppLastMessages = 1 * second
)
