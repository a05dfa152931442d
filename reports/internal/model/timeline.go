package model

// version is one state of something that requests replace as a whole, such as a configuration.
type version[T any] struct {
	value *T
	set   Span  // when it took effect
	by    *call // that set it
	until int64 // when another version has certainly replaced it on all nodes
}

// timeline has all versions that something may have had, in the order of their requests.
type timeline[T any] []version[T]

// add appends the version that a call sets. The calls must come in the order of their invocation.
func (l *timeline[T]) add(c *call, value *T) {
	for i := range *l {
		if v := &(*l)[i]; c.effect == yes && v.by.latest < c.From {
			v.until = min(v.until, c.spread)
		}
	}
	*l = append(*l, version[T]{value, c.Span, c, forever})
}

// during returns the values that may have been in force at some moment of a span.
func (l timeline[T]) during(s Span) (values []*T) {
	for _, v := range l {
		if s.Overlaps(span(v.set.From, v.until)) {
			values = append(values, v.value)
		}
	}
	return values
}

// ever reports whether is may have held at some moment of a span.
func (l timeline[T]) ever(s Span, is func(*T) bool) bool {
	for _, v := range l {
		if s.Overlaps(span(v.set.From, v.until)) && is(v.value) {
			return true
		}
	}
	return false
}

// always reports whether is held in all versions of a span, and there is one.
func (l timeline[T]) always(s Span, is func(*T) bool) bool {
	return l.ever(s, is) && !l.ever(s, func(v *T) bool { return !is(v) })
}

// at returns the last version that may have been set by a time, or else the first.
func (l timeline[T]) at(t int64) *T {
	i := len(l) - 1
	for i > 0 && l[i].set.From > t {
		i--
	}
	return l[i].value
}
