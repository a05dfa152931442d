package model

// The guarantees about streams that the model checks a run's history against, taken from the JetStream documentation
// and the ADRs. Each Rule has the stable code of its violation, which it is named after, and the guarantee that a
// report quotes.
var (
	ackedMissing = &Rule{"acked-missing",
		"JetStream (streams): a stored message stays until a limit, a consumer or a request removes it."}
	streamLost = &Rule{"stream-lost",
		"JetStream (streams): a stream exists from its confirmed creation until a request deletes it."}
	sequenceReused = &Rule{"sequence-reused",
		"JetStream (streams): a sequence names one message for good, on every replica."}
	contentChanged = &Rule{"content-changed",
		"JetStream (streams): a stream keeps the subject, the headers, the payload and the timestamp of a message."}
	storedTwice = &Rule{"stored-twice",
		"JetStream (deduplication): a stream stores a publish once, and a message id once within its duplicate window."}
	wrongDuplicate = &Rule{"wrong-duplicate",
		"JetStream (deduplication): a duplicate has the id of a message that was stored within the duplicate window."}
	conditionIgnored = &Rule{"condition-ignored",
		"JetStream (headers): a stream stores a message only if what its Nats-Expected headers say is true."}
	refusedStored = &Rule{"refused-stored", "JetStream (publishing): a refused publish leaves no message."}
	neverSent     = &Rule{"never-sent", "JetStream (streams): a stream holds only what was published to its subjects."}
	notRemoved    = &Rule{"not-removed",
		"JetStream (streams, ADR-10, ADR-43): what a limit, a purge, a roll-up or a deletion has removed stays gone."}
	streamCameBack = &Rule{"stream-came-back", "JetStream (streams): a deleted stream stays gone."}
	configLost     = &Rule{"config-lost", "JetStream (streams): a confirmed configuration holds until the next update."}
	streamStalled  = &Rule{"stream-stalled",
		"JetStream (clustering): a stream answers and takes messages while a quorum of its replicas is up."}
	sequenceOrder = &Rule{"sequence-order",
		"JetStream (streams): sequences begin at first_seq, and grow in the order in which messages are stored."}
	sequenceGap  = &Rule{"sequence-gap", "JetStream (streams): each stored message gets the next sequence."}
	wrongMessage = &Rule{"wrong-message", "JetStream (ADR-31): a get returns the messages that it selects, in order."}
	overLimit    = &Rule{"over-limit",
		"JetStream (streams): a stream holds at most max_msgs, max_bytes and max_msgs_per_subject."}
	wrongState      = &Rule{"wrong-state", "JetStream (API): the counters in a stream's info describe its messages."}
	wronglyAccepted = &Rule{"wrongly-accepted",
		"JetStream (streams): a server refuses what is invalid, and what the stream's configuration forbids."}
	wrongRefusal  = &Rule{"wrong-refusal", "JetStream (API): the reason of a refusal is true."}
	markerMissing = &Rule{"marker-missing",
		"JetStream (ADR-43): a delete marker follows when the last message of a subject expires."}
)

// streamRules returns the stream rules, the most severe first. A new rule must be added here too.
func streamRules() []*Rule {
	return []*Rule{ackedMissing, streamLost, sequenceReused, contentChanged, storedTwice, wrongDuplicate,
		conditionIgnored, refusedStored, neverSent, notRemoved, streamCameBack, configLost, streamStalled, sequenceOrder,
		sequenceGap, wrongMessage, overLimit, wrongState, wronglyAccepted, wrongRefusal, markerMissing}
}
