package seam

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// layout says where nats-server keeps things. Looking each field up by its name would be too slow
// for thousands of streams.
type layout struct {
	lock, raftLock             offset[sync.RWMutex]
	cluster, catchup           offset[unsafe.Pointer]
	storeUsed, memoryUsed      offset[int64]
	streams, consumers, queued container
	stream, consumer           assignmentLayout
	consumerConfig             offset[*server.ConsumerConfig]
	groupName                  offset[string]
	groupPeers                 offset[[]string]
	commit, processed          offset[uint64]
	goal                       offset[uint64]
	taken                      offset[int]
	inProgress                 offset[int64]
}

type assignmentLayout struct {
	created offset[time.Time]
	err     offset[error]
	group   offset[unsafe.Pointer]
}

func findLayout(raftType reflect.Type) (*layout, error) {
	var errs []error
	js := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("js")
	cluster := js.follow("cluster")
	sa := cluster.follow("streams")
	ca, group := sa.follow("consumers"), sa.follow("Group")
	raft := structure{raftType, &errs}
	queue := raft.follow("apply")
	assignment := func(s structure) assignmentLayout {
		return assignmentLayout{find[time.Time](s, "Created"), find[error](s, "err"), s.pointer("Group")}
	}
	return &layout{
		lock: find[sync.RWMutex](js, "mu"), cluster: js.pointer("cluster"),
		storeUsed: find[int64](js, "storeUsed"), memoryUsed: find[int64](js, "memUsed"),
		streams: cluster.container("streams", reflect.Map), consumers: sa.container("consumers", reflect.Map),
		stream: assignment(sa), consumer: assignment(ca), consumerConfig: find[*server.ConsumerConfig](ca, "Config"),
		groupName: find[string](group, "Name"), groupPeers: find[[]string](group, "Peers"),
		raftLock: find[sync.RWMutex](raft, "RWMutex"), catchup: raft.pointer("catchup"),
		commit: find[uint64](raft, "commit"), processed: find[uint64](raft, "processed"),
		goal: find[uint64](raft, "hcindex"), queued: queue.container("elts", reflect.Slice),
		taken: find[int](queue, "pos"), inProgress: find[int64](queue, "inprogress"),
	}, errors.Join(errs...)
}

// offset is the place of a field of the type T in a struct.
type offset[T any] uintptr

func (o offset[T]) of(p unsafe.Pointer) *T { return (*T)(unsafe.Add(p, o)) }

// container is a map or slice whose elements have an unexported type.
type container struct{ field reflect.StructField }

func (c container) in(p unsafe.Pointer) reflect.Value {
	return reflect.NewAt(c.field.Type, unsafe.Add(p, c.field.Offset)).Elem()
}

// structure is a struct of nats-server. It collects the errors of all searches.
type structure struct {
	t    reflect.Type // nil after an error
	errs *[]error
}

func (s structure) field(name string, fits func(reflect.Type) bool) reflect.StructField {
	if s.t != nil && s.t.Kind() == reflect.Struct {
		if f, ok := s.t.FieldByName(name); ok && len(f.Index) == 1 && fits(f.Type) {
			return f
		}
	}
	*s.errs = append(*s.errs, fmt.Errorf("%w: %s has no such field %q in %v", ErrServer, server.VERSION, name, s.t))
	return reflect.StructField{}
}

func find[T any](s structure, name string) offset[T] {
	return offset[T](s.field(name, func(t reflect.Type) bool { return t == reflect.TypeFor[T]() }).Offset)
}

func (s structure) container(name string, kind reflect.Kind) container {
	return container{s.field(name, func(t reflect.Type) bool { return t.Kind() == kind })}
}

func (s structure) pointer(name string) offset[unsafe.Pointer] {
	return offset[unsafe.Pointer](s.container(name, reflect.Pointer).field.Offset)
}

// follow returns the struct that a field leads to, through pointers and maps.
func (s structure) follow(name string) structure {
	t := s.field(name, func(reflect.Type) bool { return true }).Type
	for t != nil && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Map) {
		t = t.Elem()
	}
	return structure{t, s.errs}
}
