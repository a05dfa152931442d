package model

// The model checks a run's recorded requests against the rules of JetStream, which depend on the configuration. A
// timeline answers the question "which configurations may have been active during this span?". There can be several: an
// update takes time to reach all nodes, concurrent updates may be applied in either order, and an update that timed out
// may or may not have been applied. A rule therefore allows a behavior if some possible version allows it (ever), and
// requires a behavior only if all of them do (always).

// A version is one value of something that requests replace as a whole, such as a configuration.
type version[T any] struct {
	value          *T
	applied        Span  // when the version took effect
	setBy          *call // the recorded request that set it
	replacedByTime int64 // by then, all nodes have certainly replaced it; forever if they may not have
}

// A timeline holds every version that may have been applied, in order of invocation.
type timeline[T any] []version[T]

// add appends the version that call c sets. Calls must be added in order of invocation. An earlier
// version counts as replaced only if c is confirmed and certainly came after it.
func (l *timeline[T]) add(c *call, value *T) {
	for i := range *l {
		// effectDeadline is the latest time at which a call can take effect.
		if v := &(*l)[i]; c.tookEffect == yes && v.setBy.effectDeadline < c.applied.From {
			v.replacedByTime = min(v.replacedByTime, c.propagatedBy) // by then, all nodes know of c
		}
	}
	*l = append(*l, version[T]{value: value, applied: c.applied, setBy: c, replacedByTime: forever})
}

// during returns the values that may have been active at some moment of s.
func (l timeline[T]) during(s Span) (values []*T) {
	for _, v := range l {
		if s.Overlaps(span(v.applied.From, v.replacedByTime)) {
			values = append(values, v.value)
		}
	}
	return values
}

// ever reports whether pred holds for some value that may have been active during s.
func (l timeline[T]) ever(s Span, pred func(*T) bool) bool {
	for _, v := range l {
		if s.Overlaps(span(v.applied.From, v.replacedByTime)) && pred(v.value) {
			return true
		}
	}
	return false
}

// always reports whether pred holds for every value that may have been active during s. It returns
// false if there is no such value.
func (l timeline[T]) always(s Span, pred func(*T) bool) bool {
	return l.ever(s, pred) && !l.ever(s, func(v *T) bool { return !pred(v) })
}

// at returns the last value that may have been applied by time t, or the first value if none was.
// The timeline must not be empty.
func (l timeline[T]) at(t int64) *T {
	i := len(l) - 1
	for i > 0 && l[i].applied.From > t {
		i--
	}
	return l[i].value
}
