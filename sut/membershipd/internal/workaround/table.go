package workaround

// An ID identifies a workaround. It is an index into table.
type ID int

// The workarounds. Search for an ID to find its code, and for its name to find its tests.
const (
	SkipAppliedEntries ID = iota
	ReplayExpiry
	ConfigUpdateBarrier
	Probation
	LiftLimitsOnOpen
	KeepUnloggedMessages
	CompressedBlock
	FixMetaChecksum
	FalseTombstone
	IndexAhead
	SyncAfterCrash
	LogDeleted
	BadRecord
	UnstartedLog
	RestoreCommit
	InterestMoved
	InterestFailedJobs
	PendingRefiltered
	AckAllRemoved
	PacedSkip
	ConsumerStart
	SourceSkip
	TimerOrder
	BatchEvicts
	BatchAtLimit
	ExpectedWildcard
	MirrorDiscard
	ProtectObjects
	PreferredLeader
	ClockAge
	SnapshotView
	FailedAssignment
	SealedInvalid
	SourceFilter
	QueueRefiltered
	DeletedDetails
	ExpectedID
	MirrorStart
	RestoreReceiver
	StrayVoters
	ResetMemoryReplica
	LeaderlessCatchUp
	SlowCatchUp
	RouteBacklog
	WriteError
	MemberRefused
	AsyncMetadata
	SubjectLimitLoop
	WildcardAllowed
	RecordRemovals
	CompactBlockHeads
	AdoptEmptiedBlocks
	FinishFullPurge
	RebuildTTLIndex
	SaveSourcePositions
	StreamSuperseded
	BlockTimes
	AckAllStale
	SourceDuplicates
	DuplicateWindow
	MirrorReads
	RestoredConsumer
	GroupCommit
	AckWait
	PendingCount
	TrimSkipList
	StaleRedeliveryCount
	RemoveAckedJobs
	ClockRedelivery
)

// table describes all workarounds, with the most harmful bugs first. Operators use the names, so they must not change.
// The Harm values were assigned by a language model, not by a person.
//
// Bug says what plain nats-server does, and BugIDs refer to the list of known bugs (package serverbugs). A workaround
// is off from the server version FixedIn, unless Kept gives a reason to leave it on. Needs lists the workarounds that
// must be on with it, and Always says why an operator cannot turn it off.
var table = [...]Workaround{
	SkipAppliedEntries: {
		Name: "replay-applied", Harm: Loss, Needs: []ID{RecordRemovals},
		BugIDs: []string{"limit-change", "transform-change", "delete-ahead", "purge-keep", "sealed-purge"},
		Bug: "After a crash, a replica replays its Raft log with the current configuration, and skips a purge with " +
			"`keep`.",
	},
	ReplayExpiry: {
		Name: "replay-expiry", Harm: Loss, BugIDs: []string{"expired-replayed", "ttl-evicts"}, Needs: []ID{Probation},
		Bug: "A replica restores expired messages from its Raft log, and they evict live messages.",
	},
	ConfigUpdateBarrier: {
		Name: "edit-barrier", Harm: Loss, BugIDs: []string{"limit-change", "interest-race"},
		Bug: "Each replica applies a configuration update at a different point among the writes.",
	},
	Probation: {
		Name: "probation", Harm: Loss,
		Bug: "A replica that was offline expires messages and answers reads before it has caught up with later " +
			"configuration updates and writes.",
	},
	LiftLimitsOnOpen: {
		Name: "open-limits", Harm: Loss, BugIDs: []string{"never-expires", "rollup-crash"},
		Bug: "Opening a store expires messages with `Nats-TTL: never`, applies limits in the wrong order, and " +
			"leaves an interrupted rollup unfinished. Restoring a snapshot from before 2.15 expires such messages too.",
	},
	KeepUnloggedMessages: {
		Name: "sent-snapshot", Harm: Loss, BugIDs: []string{"scaled"},
		Bug: "A crash after a scale-up truncates messages that are in no Raft log.",
	},
	CompressedBlock: {
		Name: "compressed-block", Harm: Loss, FixedIn: "2.15.4",
		BugIDs: []string{"compressed-block", "compressed-append"},
		Bug:    "After a crash, a compressed block is truncated or appended to as if it were uncompressed.",
		Kept:   "An older server may have left the last block compressed, with a current index. 2.15.4 appends to it.",
	},
	FixMetaChecksum: {
		Name: "update-crash", Harm: Loss, FixedIn: "2.15.4", BugIDs: []string{"update-crash"},
		Bug:  "A crash between the writes of `meta.inf` and `meta.sum` hides the stream.",
		Kept: "An older server may have left the store in this state. 2.15.4 would then also hide a consumer.",
	},
	FalseTombstone: {
		Name: "false-tombstone", Harm: Loss, FixedIn: "2.15.4",
		Bug: "A sync can write a tombstone for a stream's last message. A restart after a crash then deletes that " +
			"message.",
		Kept: "An older server may have left the store in this state.",
	},
	IndexAhead: {
		Name: "index-ahead", Harm: Loss,
		Bug: "After a power failure, a replica treats messages as deleted if they are in its index but not in its " +
			"blocks.",
	},
	SyncAfterCrash: {
		Name: "kill-unsynced", Harm: Loss, BugIDs: []string{"kill-unsynced", "fsync-restart"},
		Bug: "After a kill or a failed fsync, records that are only in the page cache are treated as durable.",
	},
	LogDeleted: {
		Name: "log-deleted", Harm: Loss, BugIDs: []string{"log-deleted"},
		Bug: "On a full disk, a stream skips an entry and then deletes its Raft log.",
	},
	BadRecord: {
		Name: "bad-record", Harm: Loss,
		Bug: "A running server truncates a corrupted block, which hides the corruption.",
	},
	UnstartedLog: {
		Name: "unstarted-log", Harm: Loss, Needs: []ID{FailedAssignment},
		Bug: "A replica that fails to start loses its Raft log. This affects a consumer whose node restarts during " +
			"a scale-down.",
	},
	RestoreCommit: {
		Name: "restore-commit", Harm: Loss,
		Bug: "A restore reports success while only one node has the data. A crash then leaves a partial stream, or " +
			"loses its consumers. A search for orphans can delete the consumers during the upload. With " +
			"`sync_interval: always`, a restore syncs each message and times out.",
	},
	InterestMoved: {
		Name: "interest-moved", Harm: Loss, BugIDs: []string{"interest-moved"},
		Bug: "An interest stream that moves or scales drops messages until its consumers have followed.",
	},
	InterestFailedJobs: {
		Name: "interest-failed-jobs", Harm: Loss,
		Bug: "An interest stream deletes unacknowledged messages that have reached `max_deliver`.",
	},
	PendingRefiltered: {
		Name: "pending-refiltered", Harm: Loss, BugIDs: []string{"pending-refiltered"},
		Bug: "A consumer whose filters are removed does not notice new messages, and an interest stream drops " +
			"them.",
	},
	AckAllRemoved: {
		Name: "ack-all-removed", Harm: Loss, FixedIn: "2.15.4", BugIDs: []string{"ack-all-removed", "purge-floor"},
		Bug:  "With ack policy `all`, removing a pending message acknowledges all earlier messages.",
		Kept: "2.15.3 misreads the fix's Raft entry in the same way, as a follower or after a rollback.",
	},
	PacedSkip: {
		Name: "paced-skip", Harm: Loss, BugIDs: []string{"paced-skip", "paced-redelivery"},
		Bug: "A message that is delayed by a rate limit or by replay policy `original` counts as delivered after a " +
			"purge or another ack. A delayed redelivery is sent although the message was acknowledged meanwhile.",
	},
	ConsumerStart: {
		Name: "consumer-start", Harm: Loss, BugIDs: []string{"listed-unacked", "filter-ignored"},
		Bug: "A consumer with a start time and several filters skips messages. With `last_per_subject`, one " +
			"message is not redelivered after an election, and filters that cover the stream's subjects are ignored.",
	},
	SourceSkip: {
		Name: "source-skip", Harm: Loss,
		Bug: "A source whose position is unknown starts at the time of the stream's last message, and skips older " +
			"messages.",
	},
	TimerOrder: {
		Name: "timer-order", Harm: Loss,
		Bug: "A delete marker or a schedule removes a message that a client writes at the same moment.",
	},
	BatchEvicts: {
		Name: "batch-evicts", Harm: Loss, BugIDs: []string{"batch-evicts"},
		Bug: "An atomic batch bypasses `discard_new_per_subject`, and evicts stored messages.",
	},
	BatchAtLimit: {
		Name: "batch-at-limit", Harm: Loss, BugIDs: []string{"batch-at-limit"},
		Bug: "A stream with one replica keeps part of an atomic batch that reaches a storage limit, or that a crash " +
			"interrupts.",
	},
	ExpectedWildcard: {
		Name: "expected-wildcard", Harm: Loss, BugIDs: []string{"expected-wildcard"},
		Bug: "A replicated stream overlooks concurrent writes when it checks the last sequence of a wildcard filter.",
	},
	MirrorDiscard: {
		Name: "mirror-discard", Harm: Loss, BugIDs: []string{"mirror-shifted", "mirror-unlimited"},
		Bug: "A mirror can have `discard: new` and a limit. When it is full, it skips messages if it has one replica, " +
			"and otherwise ignores the limit.",
	},
	ProtectObjects: {
		Name: "object-destroyed", Harm: Loss, BugIDs: []string{"chunks-reordered"},
		Bug: "An object `Put` that is interrupted by an election, a limit or a lost reply leaves neither the old " +
			"nor the new object readable.",
	},
	PreferredLeader: {
		Name: "preferred-leader", Harm: Loss,
		Bug: "The preferred leader of a new stream or consumer with memory storage gets its assignment late, and " +
			"wins an election without any data.",
	},
	ClockAge: {
		Name: "clock-age", Harm: Loss, BugIDs: []string{"clock-age"},
		Bug: "A node whose clock is ahead expires messages early.",
	},
	SnapshotView: {
		Name: "backup-omits-keys", Harm: Loss,
		Bug: "A stream's snapshot omits the messages that are replaced or removed while it is sent, so a backup lacks " +
			"the keys and objects that were overwritten in the meantime.",
	},
	FailedAssignment: {
		Name: "failed-assignment", Harm: Outage, BugIDs: []string{"restore-stalled", "restored-peer"},
		Bug: "A replica that fails to start is never retried.",
	},
	SealedInvalid: {
		Name: "sealed-invalid", Harm: Outage, BugIDs: []string{"sealed-invalid"},
		Bug: "The meta leader accepts a seal or a `max_msg_size` that prevents the stream from restarting.",
	},
	SourceFilter: {
		Name: "source-filter", Harm: Outage, FixedIn: "2.15.4",
		Bug: "The meta leader accepts a source whose filter is not a valid subject. The stream then cannot " +
			"restart.",
	},
	QueueRefiltered: {
		Name: "queue-refiltered", Harm: Outage, FixedIn: "2.15.4",
		BugIDs: []string{"queue-refiltered", "filter-not-unique"},
		Bug:    "A cluster lets two consumers of a work queue have overlapping filters.",
	},
	DeletedDetails: {
		Name: "deleted-details", Harm: Outage,
		Bug: "Requesting `deleted_details` for a stream with a huge gap exhausts the server's memory.",
	},
	ExpectedID: {
		Name: "expected-id", Harm: Outage, BugIDs: []string{"expected-id"},
		Bug: "One wrong `Nats-Expected-Last-Msg-Id` stops all replicas of a stream.",
	},
	MirrorStart: {
		Name: "mirror-start", Harm: Outage, BugIDs: []string{"mirror-start"},
		Bug: "The followers of a mirror stop at the next gap if the mirror started in the middle of its origin, or " +
			"rejected a message before a scale-up.",
	},
	RestoreReceiver: {
		Name: "restore-receiver", Harm: Outage, Needs: []ID{FailedAssignment},
		Bug: "The node that receives a restore hangs or panics if another node becomes the stream leader first.",
	},
	StrayVoters: {
		Name: "stray-voters", Harm: Outage, Needs: []ID{FailedAssignment},
		Bug: "Scaling leaves a voter without a replica, or a member that cannot campaign. No leader is elected.",
	},
	ResetMemoryReplica: {
		Name: "memory-afresh", Harm: Outage, BugIDs: []string{"memory-leaderless"},
		Bug: "The last replica with a memory stream's data can neither lead nor follow after the other replicas " +
			"have restarted.",
	},
	LeaderlessCatchUp: {
		Name: "leaderless-catch-up", Harm: Outage,
		Bug: "The replica with the longest Raft log lacks messages, and waits for a leader that cannot be elected.",
	},
	SlowCatchUp: {
		Name: "slow-catch-up", Harm: Outage,
		Bug: "A deposed leader drops only one uncommitted entry every two seconds before it catches up.",
	},
	RouteBacklog: {
		Name: "route-backlog", Harm: Outage,
		Bug: "A route is closed as stale while its pong waits behind a backlog.",
	},
	WriteError: {
		Name: "write-error", Harm: Outage,
		Bug: "After a disk error, the server keeps running without the affected stream or Raft group.",
	},
	MemberRefused: {
		Name: "member-refused", Harm: Outage, BugIDs: []string{"member-refused"},
		Bug: "After a crash of the first meta leader, a node cannot join for five minutes.",
	},
	AsyncMetadata: {
		Name: "async-metadata", Harm: Outage, BugIDs: []string{"async-metadata"},
		Bug: "With `persist_mode: async`, a power failure can leave a consumer that cannot start.",
	},
	SubjectLimitLoop: {
		Name: "subject-spin", Harm: Outage, FixedIn: "2.15.4",
		Bug: "With `max_msgs_per_subject`, deleting a subject's last message can make the server loop forever.",
	},
	WildcardAllowed: {
		Name: "wildcard-allowed", Harm: Wrong, FixedIn: "2.15.4", BugIDs: []string{"wildcard-allowed"},
		Bug:    "Permission to subscribe to `a.*` also allows `a.>`.",
		Kept:   "Nodes with an older server enforce the same roles.",
		Always: "Other nodes would quarantine such a role, and `apply` would refuse it.",
	},
	RecordRemovals: {
		Name: "limit-forgotten", Harm: Wrong, BugIDs: []string{"limit-forgotten", "purged-return"},
		Bug: "Limits write no tombstones, and neither does a purge or a deletion that empties a block. The removed " +
			"messages can reappear after a crash.",
	},
	CompactBlockHeads: {
		Name: "tombstone-dropped", Harm: Wrong, BugIDs: []string{"tombstone-dropped"},
		Bug: "A sync drops the tombstone of a block's first message, which reappears after a crash.",
	},
	AdoptEmptiedBlocks: {
		Name: "block-forgotten", Harm: Wrong, FixedIn: "2.15.4",
		Bug: "At startup, the server forgets an emptied block that holds tombstones, so deleted messages reappear " +
			"after a later crash.",
		Kept: "An older server may have left an index without that block.",
	},
	FinishFullPurge: {
		Name: "purged-counted", Harm: Wrong, FixedIn: "2.15.4", BugIDs: []string{"purged-counted"},
		Bug: "After a purge up to a deleted message, the purged messages are counted again.",
	},
	RebuildTTLIndex: {
		Name: "ttl-forgotten", Harm: Wrong,
		Bug: "A power failure brings back a message whose TTL had expired, and the message never expires again.",
	},
	SaveSourcePositions: {
		Name: "source-forgotten", Harm: Wrong,
		Bug: "After a crash or a power failure, a stream copies messages from a source again although it had already " +
			"removed them.",
	},
	StreamSuperseded: {
		Name: "stream-superseded", Harm: Wrong,
		Bug: "When a node uses another node's meta log, it mistakes a deleted stream's files for a new stream with " +
			"the same name.",
	},
	BlockTimes: {
		Name: "block-times", Harm: Wrong,
		Bug: "A read from a start time skips all blocks before a block that is empty or ends with an erased " +
			"message.",
	},
	AckAllStale: {
		Name: "ack-all-stale", Harm: Wrong,
		Bug: "With ack policy `all`, acknowledging a message that is no longer pending makes the server ignore " +
			"later acks.",
	},
	SourceDuplicates: {
		Name: "source-twice", Harm: Wrong,
		Bug: "A new stream leader copies messages from a source twice. So does a stream after an update of a source's " +
			"filter or transforms.",
	},
	DuplicateWindow: {
		Name: "duplicate-window", Harm: Wrong,
		Bug: "A retried publish is stored twice after a clock jump, or if its `Nats-Msg-Id` was also used before " +
			"the duplicate window.",
	},
	MirrorReads: {
		Name: "mirror-reads", Harm: Wrong, BugIDs: []string{"mirror-reads"},
		Bug: "A mirror serves stale reads for 40 s after a request to its origin is lost.",
	},
	RestoredConsumer: {
		Name: "restored-consumer", Harm: Wrong,
		Bug: "A consumer that is deleted within five seconds of its restore comes back.",
	},
	GroupCommit: {
		Name: "group-commit", Harm: Slow,
		Bug: "With `--sync always`, a stream with one replica calls fsync once for each publish and each " +
			"acknowledged job.",
	},
	AckWait: {
		Name: "ack-wait", Harm: Minor,
		Bug: "A new consumer leader measures each ack wait from the time of the publish, and redelivers a backlog " +
			"immediately.",
	},
	PendingCount: {
		Name: "pending-count", Harm: Minor, BugIDs: []string{"pending-replayed"},
		Bug: "`num_pending` stays wrong after an election, a restart or a deletion.",
	},
	TrimSkipList: {
		Name: "listed-removed", Harm: Minor, FixedIn: "2.15.4",
		Bug: "A new `last_per_subject` consumer stalls at each removed message until the next publish or pull.",
	},
	StaleRedeliveryCount: {
		Name: "redelivered-stays", Harm: Minor, BugIDs: []string{"redelivered-stays"},
		Bug: "Followers keep counting acknowledged messages as redelivered.",
	},
	RemoveAckedJobs: {
		Name: "job-stays", Harm: Minor, BugIDs: []string{"job-stays"},
		Bug: "Jobs that were acknowledged just before a crash stay in their work queue.",
	},
	ClockRedelivery: {
		Name: "clock-redelivery", Harm: Minor, BugIDs: []string{"clock-redelivery"},
		Bug: "A message that was delivered while the clock was ahead is redelivered late.",
	},
}
