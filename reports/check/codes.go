package check

// Codes of results that several checkers give; a new checker defines its own beside it. They
// are stable: scenarios, policies and negative controls compare them.
const (
	// Inconclusive: the evidence does not allow a judgement.
	CodeBadRecord     = "bad-record"    // the record contradicts itself
	CodeBadClock      = "bad-clock"     // an operation completes before it is invoked
	CodeBadParams     = "bad-params"    // the checker's parameters make no sense
	CodeNoMark        = "no-mark"       // the record lacks a mark
	CodeNoOps         = "no-ops"        // there is no operation to judge
	CodeWorkloadIdle  = "workload-idle" // no client tried anything during an outage
	CodeUnsettled     = "unsettled"     // too many attempts have an unknown outcome
	CodeSearchTimeout = "search-timeout"
	CodeTooFewOps     = "too-few-ops"
	CodeTooFewAcked   = "too-few-acked"
	CodeTooFewKeys    = "too-few-keys"
	CodeTooFewTries   = "too-few-attempts"
	CodeTooFewSamples = "too-few-samples"
	CodeTooFewBefore  = "too-few-before"
	CodeTooFewDuring  = "too-few-during"
	CodeTooFewAfter   = "too-few-after"
	CodeTooFewClients = "too-few-clients"
	CodeTooFewEvents  = "too-few-events"
	CodeTooFewNodes   = "too-few-nodes"
	CodeTooFewArrived = "too-few-deliveries"
	CodeNoDrain       = "no-drain"
	CodeDrainPartial  = "drain-incomplete"
	CodeOpsAfterDrain = "ops-after-drain"
	CodeNoReplicas    = "no-replicas"
	CodeUnreadable    = "unreadable"
	CodeNoFaults      = "no-faults"
	CodeNotProbed     = "not-probed"
	CodeNotDone       = "not-done" // an operator action was refused, or a fault was in its way
	CodeNotNoop       = "not-a-noop"
	CodeUnanswered    = "unanswered"     // no node could describe a stream
	CodeNotWatched    = "not-watched"    // the exits of a node were not recorded
	CodeMachineFailed = "machine-failed" // a server exited because of the machine that ran it

	// Fail: a promise is broken.
	CodeAckedMissing   = "acked-missing"
	CodeUnackedMissing = "unacked-missing" // a work queue lost a job that no worker acked
	CodeNeverSent      = "never-sent"
	CodeFailedPresent  = "failed-present"
	CodeDuplicated     = "duplicated"
	CodeAcceptedAgain  = "accepted-again" // a job that was published again under the same id
	CodeWrongSequence  = "wrong-sequence"
	CodeWrongSubject   = "wrong-subject" // or another key
	CodeWrongValue     = "wrong-value"
	CodeWrongAnswer    = "wrong-answer" // an answer that does not belong to its request
	CodeReordered      = "reordered"
	CodeSequenceGap    = "sequence-gap"
	CodeCameBack       = "came-back"      // a key that was removed, or a message of a deleted stream
	CodeServedDeleted  = "served-deleted" // an ack of a deleted stream
	CodeNotItsTurn     = "not-its-turn"   // a message to a client that the priority group passes over
	CodeExpiredEarly   = "expired-early"
	CodeTooOften       = "delivered-too-often"
	CodeNotRemoved     = "not-removed"      // a consumed job that stays in its stream
	CodeOverLimit      = "over-limit"       // a stream that has more than its limit
	CodeTooEarly       = "delivered-early"  // before the consumer's backoff was over
	CodePaused         = "delivered-paused" // by a paused consumer
	CodeHistoryLost    = "history-lost"     // a bucket forgot revisions that it should keep
	CodeStaleRead      = "stale-read"
	CodeReplicasDiffer = "replicas-differ"
	CodeReplicaMissing = "replica-missing"
	CodeReplicaDamaged = "replica-damaged"
	CodeNotLinear      = "not-linearizable"
	CodeCASViolation   = "cas-violation" // two acked compare-and-sets expected the same revision
	CodeCASRefused     = "cas-refused"   // a compare-and-set was refused although it expected the latest revision
	CodeRevReused      = "revision-reused"
	CodeRevOrder       = "revision-order"
	CodeAckedNoQuorum  = "acked-without-quorum"
	CodeSilent         = "silent"
	CodeUnavailable    = "unavailable"
	CodeGapTooLong     = "gap-too-long"
	CodeLate           = "late"
	CodeReadyNoQuorum  = "ready-without-quorum"
	CodeKeepsRunning   = "keeps-running"
	CodeRefused        = "refused"
	CodeNeverReady     = "never-ready"
	CodeNoReason       = "no-reason"
	CodeReadyUnwritten = "ready-while-unwritable"
	CodeReadyNoLogin   = "ready-without-logins"
	CodeNotConverged   = "not-converged"
	CodeUnderRepl      = "under-replicated"
	CodeContentsDiffer = "contents-differ"
	CodeTooSlow        = "too-slow"
	CodeAssertion      = "assertion-failed" // in the server's own code
	CodeDataRace       = "data-race"
	CodePanicked       = "panicked"
	CodeExited         = "exited" // a server, without a cause in the plan
	CodeHung           = "hung-at-stop"
	CodeNotInForce     = "not-in-force"
	CodeNotHealed      = "not-healed"
	CodeOthersAffected = "others-affected" // by a fault
	CodeWasThere       = "was-there-before"
	CodeSkipped        = "skipped"
	CodeBehind         = "behind"
	CodeRedelivered    = "redelivered-after-ack"
	CodeNotRedelivered = "not-redelivered" // a message that was certainly not acknowledged
	CodeOutOfOrder     = "out-of-order"
	CodeDelivDiffers   = "delivered-differs"
	CodeStranded       = "stranded"
	CodeForbidden      = "forbidden-allowed" // access that the rules forbid
	CodeWronglyRefused = "allowed-refused"   // access that the rules allow
	CodeNeverInForce   = "never-in-effect"
	CodeHalfWritten    = "half-written"
	CodeTwoOwners      = "two-owners"
	CodeNotIdempotent  = "not-idempotent"
	CodeOutOfBounds    = "out-of-bounds"
	CodeNotSame        = "not-the-same"
	CodeStillSame      = "still-the-same"
	CodeOpsFailed      = "operations-failed"
	CodeDisconnected   = "disconnected"
	CodeExpectation    = "expectation-ignored"
	CodeStartLost      = "start-lost"
	CodeStreamGone     = "stream-gone"
	CodeStreamReset    = "stream-reset"
	CodeConfigChanged  = "config-changed"
)

// The promises that checkers hold the cluster to, with the document that makes them.
const (
	promiseAck = "NATS (JetStream documentation, streams): a publish is acknowledged after a quorum of replicas has " +
		"stored it; " +
		"an acknowledged message survives the loss of a minority."
	promiseLog = "NATS (JetStream documentation, streams): a stream is one log. A message keeps its subject and its " +
		"sequence, " +
		"and stays until a limit, a purge or a delete removes it."
	promiseOutcome = "This harness (package history): a client records a failure only where the answer proves that " +
		"nothing was done."
	promiseDedup = "NATS (JetStream documentation, message deduplication): within the deduplication window a " +
		"message id is stored once."
	promiseExpect = "NATS (JetStream documentation, publishing): a message with Nats-Expected-Last-Sequence or " +
		"Nats-Expected-Last-Msg-Id is stored only if the stream ends with that sequence or message."
	promiseQueue = "NATS (JetStream documentation, work queues): a message stays in the stream, and is delivered, " +
		"until a consumer " +
		"has acknowledged it. It is never delivered after its acknowledgement was confirmed."
	promiseCopy = "NATS (JetStream documentation, source and mirror streams): a mirror holds the messages of its origin " +
		"with their sequences; a stream with sources holds the messages of each in their order."
	promiseReplicas = "NATS (JetStream documentation, clustering): the replicas of a stream are copies of one Raft " +
		"log. " +
		"They hold the same messages once they are current."
	promiseKV = "NATS (key/value documentation): operations answered by a bucket's leader are immediately consistent, " +
		"and revisions grow with every change."
	promiseHistory = "NATS (key/value documentation): a bucket keeps as many revisions of each key as its history " +
		"setting says."
	promiseRemoved = "NATS (key/value documentation): a deleted or purged key is not found until it is written again."
	promiseTTL     = "NATS (JetStream documentation, per-message TTL): a message is removed once its TTL is over."
	promiseLimit   = "NATS (JetStream documentation, consumers): a message is delivered at most MaxDeliver times."
	promisePurge   = "NATS (JetStream documentation, streams): a purge up to a sequence removes every message before it."
	promiseDeleted = "NATS (JetStream documentation, streams): a deleted stream takes no messages, and its own are gone."
	promisePinned  = "NATS (JetStream documentation, priority groups): while a client is pinned, no other client of the " +
		"group gets messages."
	promiseOverflow = "NATS (JetStream documentation, priority groups): a pull with MinPending gets messages only while " +
		"at least so many are pending."
	promiseLimits = "NATS (JetStream documentation, streams): a stream holds at most MaxMsgs messages. The discard " +
		"policy says whether the oldest ones go, or new ones are refused."
	promiseBackOff = "NATS (JetStream documentation, consumers): an unacknowledged message is delivered again after " +
		"AckWait, or after the BackOff of that attempt."
	promisePause = "NATS (JetStream documentation, consumers): a paused consumer delivers nothing until its pause ends."
	promiseCAS   = "NATS (key/value documentation): Update succeeds if the key's latest revision is the expected " +
		"one, " +
		"and Create if the key does not exist; otherwise they fail."
	promiseReply  = "NATS (core documentation, request-reply): a reply goes to the inbox of its request."
	promiseAssert = "The server's developers: what an assertion in its code says is true whenever it is reached."
	promiseNoRace = "The Go memory model: a program that changes data which another goroutine uses must serialize that."
	promiseRuns   = "The server's documentation: it runs until it is told to stop, and then it stops. It exits by " +
		"itself only for a documented reason."
	promiseQuorum = "NATS (JetStream documentation, clustering): without a quorum of its replicas a stream accepts " +
		"no writes."
	promiseErrors = "unibus (daemon documentation): without a quorum clients get a clear error within seconds."
	promiseAvail  = "The scenario's own limit: a cluster with a quorum serves unaffected clients within the " +
		"stated time."
	promiseHealth = "unibus (daemon documentation, health): /healthz answers 200 only on a node that can serve, " +
		"and otherwise says why."
	promiseLive     = "unibus (daemon documentation, health): the endpoint answers 200 while its condition holds."
	promiseConverge = "unibus (daemon documentation, cold start): in every start order all nodes become ready, " +
		"and all buckets get a leader, current replicas and the same contents."
	promiseRecovery = "The scenario's own limit: after each fault all nodes become ready, and all replicas are current " +
		"and the same."
	promiseFault = "This harness: every fault is measured absent, active and gone again, and leaves other nodes " +
		"alone."
	promiseConsumer = "NATS (JetStream documentation, consumers): a consumer delivers every matching message at " +
		"least once, " +
		"in order to ordered consumers and watchers, and never after its acknowledgement was confirmed."
	promiseCore = "NATS (core documentation, delivery): at most once. unibus (daemon documentation, graceful stop): " +
		"a node that receives SIGTERM delivers what it has accepted before it closes connections."
	promiseKept = "unibus (daemon documentation, TLS): certificates are reloaded without dropping healthy " +
		"connections."
	promiseMetadata = "NATS (JetStream documentation, clustering): the meta group replicates the streams and their " +
		"configurations. A stream exists until a client deletes it."
	promiseMeasured = "The scenario's own limit: measured figures are within the stated limits."
	promiseAccess   = "unibus (daemon documentation, users and access): every user has exactly the permissions of " +
		"its role and rooms. " +
		"A change is applied on a node once that node has confirmed it, also after a restart."
	promiseAudit = "unibus (daemon documentation, audit trail): every change of users, roles, rooms, members and " +
		"settings is recorded once, with its author."
	promiseEffect = "unibus (daemon documentation, users and access): a change is in effect on every node that " +
		"confirmed it, " +
		"within the stated time."
	promiseUsers = "unibus (daemon documentation, user add): idempotent, atomic and durable; a name that belongs to " +
		"another key is refused."
	promiseAPI = "unibus (documentation of the control API): each request has the effect and the answer that are " +
		"described there, whichever node takes it."
	promiseMoved = "The scenario's own limit: another node serves every client again, without a restart of the " +
		"client."
)
