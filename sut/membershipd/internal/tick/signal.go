package tick

// Signal wakes a goroutine, such as a periodic task before its next tick.
type Signal chan struct{}

// NewSignal returns a Signal that buffers one wake-up while its receiver is busy.
func NewSignal() Signal { return make(Signal, 1) }

// Send wakes the receiver, unless a wake-up is already pending. It never blocks.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}
