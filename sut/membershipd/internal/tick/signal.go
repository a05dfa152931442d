package tick

// Signal wakes a goroutine, such as a periodic task before its next tick.
type Signal chan struct{}

// NewSignal returns a Signal that keeps one wake-up for a goroutine that is busy.
func NewSignal() Signal { return make(Signal, 1) }

// Send never blocks.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}
