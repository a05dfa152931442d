package memory

const (
	// The defaults of nats-server's max_buffered_size and max_buffered_msgs.
	serverQueueBytes, serverQueueMsgs = 128 << 20, 100_000

	queueDivisor   = 16 // a stream's queue may use 1/queueDivisor of the available memory
	maxQueueFactor = 8
)

// StreamQueueLimits returns the default limits of a stream's queue of incoming publishes, given the result of
// [AvailableBytes].
//
// A stream that syncs every write drains its queue more slowly than on plain nats-server, so the same burst needs a
// longer queue. The limits are one to eight times nats-server's defaults, depending on the node's memory.
func StreamQueueLimits(available int64) (bytes int64, msgs int) {
	bytes = min(max(available/queueDivisor, serverQueueBytes), maxQueueFactor*serverQueueBytes)
	return bytes, int(bytes * serverQueueMsgs / serverQueueBytes)
}
