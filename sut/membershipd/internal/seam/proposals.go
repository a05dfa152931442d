package seam

import (
	"reflect"
	"sync"
)

// proposals counts the messages that a stream has proposed, and may not have stored yet.
type proposals struct {
	lock      *sync.Mutex
	bySubject reflect.Value // a map
	total     offset[uint64]
}

func (m Machine) proposals(errs *[]error) proposals {
	stream := structure{m.fields().Type(), errs}
	inFlight := stream.field("inflight", func(t reflect.Type) bool {
		return t.Kind() == reflect.Map && t.Key() == reflect.TypeFor[string]()
	})
	p := proposals{lock: find[sync.Mutex](stream, "clMu").of(m.stream),
		total: find[uint64](stream.follow("inflight"), "ops")}
	if len(*errs) == 0 {
		p.bySubject = container{inFlight}.in(m.stream)
	}
	return p
}

func (p proposals) count(subject string) uint64 {
	p.lock.Lock()
	defer p.lock.Unlock()
	if entry := p.bySubject.MapIndex(reflect.ValueOf(subject)); entry.IsValid() {
		return *p.total.of(entry.UnsafePointer())
	}
	return 0
}
