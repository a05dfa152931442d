package conduct

// Advice on what to change in an application or its experiment. scenarios/internal/run/simulated/fixes_test.go reads
// the constants whose names start with "fix" from this file. For each piece of advice, it requires an
// example that fails without the change and passes with it.
const (
	fixReconnect = "Let the client reconnect for ever: MaxReconnects(-1) in Go, max_reconnect_attempts=-1 in " +
		"Python. Or exit with an error when the connection closes, and let a restart policy start it again."
	fixAllServers = "Give the client all addresses in NATS_URL, and let it use those that the cluster " +
		"advertises."
	fixSlowConsumer = "Move slow work out of the message handler, add instances to a queue group, or use a pull " +
		"consumer."
	fixBacklog    = "Work on several messages at once, or add instances."
	fixRedelivery = "Derive the Nats-Msg-Id of the result from the message that causes it, such as its order " +
		"number."
	fixID     = "Give each message a Nats-Msg-Id, and send the same one with every retry."
	fixSameID = "Make the Nats-Msg-Id once for a message, outside of the loop that retries it."
	fixWindow = "Make the stream's duplicate_window longer than all retries and redeliveries of a message " +
		"can take."
	fixForgottenID = "A server that restarts forgets the ids of removed messages. Let consumers recognise a " +
		"message that they have seen."
	fixUniqueID = "Make the Nats-Msg-Id unique across restarts and instances: derive it from the order, not " +
		"from a counter."
	fixAddRule          = "To have it checked, name a field that both have:"
	fixAckAfterResult   = "Acknowledge a message only after the stream has acknowledged its result."
	fixExitAtPublish    = "Do not exit when a publish fails or times out: retry it with the same Nats-Msg-Id."
	fixExitAtDisconnect = "Do not exit when the connection is lost: keep reconnecting, and retry the calls that failed " +
		"meanwhile."
	fixRestart        = "Or give it the policy 'restart: always'."
	fixKeepRestarting = "Keep the restart policy wherever the application runs."
	fixTimeout        = "Give each publish a timeout of a few seconds, and retry it with the same Nats-Msg-Id."
	fixBind           = "Create the durable consumer first, and bind to it: Drain and Unsubscribe delete one that " +
		"Subscribe has created."
	fixAddVerify = "If the work writes to a database, let 'drive' send unique values and 'verify' print them."
	fixRepeat    = "Wait for the ack of every publish, also of an asynchronous one. Retry it with the same " +
		"Nats-Msg-Id until the ack comes."
	fixOutliveCrash = "An accepted request must also outlive a crash: answer it only after the ack, or keep it " +
		"in an outbox until the ack."
	fixDriveRequests = "Only 'drive' can tell: let it send these requests, so that the test sees their answers."
	fixAskForAck     = "Publish through the JetStream API if the message must not be lost."
	fixDriveAsCaller = "If the application passes the error on to a caller, let 'drive' be that caller."
	fixAnswerLast    = "Answer a request only after the stream has acknowledged its message."
	fixReadAgain     = "Treat errors of Fetch, Next and watchers as temporary: retry, and recreate the consumer if it " +
		"is gone. Subscribe again on each new connection that you open yourself."
	fixIdempotent = "Make the write idempotent, for example with a unique key and ON CONFLICT DO NOTHING."
	fixAcceptLast = "Accept a request only after the stream has acknowledged it."
	fixDurable    = "Read the stream with a durable consumer: the server deletes an ephemeral one whose client " +
		"is away."
	fixKeepConsumer = "Read the stream with a durable consumer that has explicit acks and no max_deliver, and " +
		"keep that consumer when the application stops or starts."
	fixAckAfterCommit = "Acknowledge a message only after its work is committed."
	fixAckWait        = "Call InProgress for each message that you hold, or raise AckWait. If messages wait for " +
		"each other, fetch fewer at once."
)

// Where to look, if the history does not show what to change.
const (
	lookAtPermissions = "Look at the permissions and limits of the application's user."
	lookAtGivenUp     = "Look at max_deliver, and at which messages the application terminates with Term. " +
		"Core NATS does not redeliver."
	lookAtRemoved = "Look at the stream's limits, and at the claims about the stream and its consumers."
	lookAtStop    = "Look in the log for why it was stopped. If the reason was an error, treat that error as temporary."
	lookAtExit    = "Look in its output for why it ended."
	lookAtHandler = "Look in the log for why the handler rejects its messages, or does not acknowledge them."
	lookAtVerify  = "Its output is in the report's logs."
)
