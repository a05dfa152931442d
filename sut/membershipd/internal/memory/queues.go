package memory

const (
	// The defaults of nats-server's max_buffered_size and max_buffered_msgs.
	serverQueueBytes, serverQueueMsgs = 128 << 20, 100_000

	queueShare     = 16 // a stream's queue may take one part in so many of the node's memory
	maxQueueFactor = 8
)

// StreamQueue returns the default limits for the publishes that wait for one stream, given the result of [Available].
//
// A stream that syncs every write drains its queue more slowly than on plain nats-server, so the same burst needs a
// longer queue. The limits are one to eight times nats-server's, as far as the node's memory allows.
func StreamQueue(available int64) (bytes int64, msgs int) {
	bytes = min(max(available/queueShare, serverQueueBytes), maxQueueFactor*serverQueueBytes)
	return bytes, int(bytes * serverQueueMsgs / serverQueueBytes)
}
