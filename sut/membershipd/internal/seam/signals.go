package seam

// Signals returns the subjects for which, as far as the consumer knows, its stream tells it of new messages.
func (l Ledger) Signals() []string { return *consumerSignals.of(l.c) }

// HearAll has the stream tell a consumer of all messages, and leaves its [Ledger.Signals] empty: its next edit
// then takes nothing back. The caller must not hold the consumer's lock.
func (l Ledger) HearAll() {
	l.Hear(nil)
	l.Locked(func(l Ledger) { *consumerSignals.of(l.c) = nil })
}

// Hear has the stream tell a consumer of the messages with some subjects. The caller must not hold its lock.
func (l Ledger) Hear(filters []string) {
	var stream *stream
	l.Locked(func(l Ledger) {
		stream = *consumerStream.of(l.c)
		if len(l.Signals()) == 0 {
			*consumerSignals.of(l.c) = []string{">"} // of HearAll, if there was one
		}
	})
	if stream != nil {
		swapSignals(stream, l.c, filters)
	}
}
