package seam

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the package access private fields of nats-server without copying its struct definitions.
//
// Before main runs, each variable in layout.go looks up one field by reflection, checks its type, and records its
// offset. An access is then pointer arithmetic:
//
//	var raftTerm = find[raft, uint64]("term")
//	term := *raftTerm.of(n) // n.term
//
// A release may therefore add or reorder fields. If it removes a field or changes its type, the lookup does not panic:
// it records the error for CheckLayout, and yields an offset that must not be used.
//
// The server's private types cannot be named here. Each has a placeholder of the same name in layout.go, such as raft
// above, which is only ever used through pointers. "The server's S" is the type that the placeholder S stands for.

// layoutErrors lists the lookups in layout.go that failed. It is complete before main runs.
var layoutErrors []error

// CheckLayout returns nil if the embedded server has all the private fields that this package uses. Otherwise it
// returns an error that wraps [ErrServerMismatch] and lists the differences, and the package's lookups find no stream
// or Raft group.
//
// [Check] includes this check. Code that may run on a server outside a node, without Check, calls CheckLayout itself.
func CheckLayout() error {
	if len(layoutErrors) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s has %w", ErrServerMismatch, server.VERSION, errors.Join(layoutErrors...))
}

// opaque is the underlying type of the placeholders for the server's private types. It is not empty, because pointers
// to distinct zero-size values may compare equal.
type opaque struct{ _ byte }

// A field is the offset of a field of type T in the server's struct S.
type field[S, T any] uintptr

// of returns the address of the field in p. It takes no lock.
func (f field[S, T]) of(p *S) *T { return (*T)(unsafe.Add(unsafe.Pointer(p), f)) }

// readLocked returns the value of the field in p, which it reads while holding p's lock for reading.
func (f field[S, T]) readLocked(lock field[S, sync.RWMutex], p *S) T {
	lock.of(p).RLock()
	defer lock.of(p).RUnlock()
	return *f.of(p)
}

// pointerIn returns the pointer held by the interface value v. It does not check that v points to the server's S.
func pointerIn[S any](v any) *S { return (*S)(reflect.ValueOf(v).UnsafePointer()) }

// find looks up a field of type T in the server's S. path is a field name, or a path through nested structs such as
// "first.seq".
func find[S, T any](path string) field[S, T] {
	return field[S, T](locate[S](path, func(t reflect.Type) bool { return standsFor(reflect.TypeFor[T](), t) }).Offset)
}

// locate returns the type of the field at path and its offset from the start of the server's S. It adds to layoutErrors
// if there is no such field, or if typeOK rejects its type.
func locate[S any](path string, typeOK func(reflect.Type) bool) reflect.StructField {
	owner := typeOf[S]()
	at := reflect.StructField{Type: owner}
	for name := range strings.SplitSeq(path, ".") {
		var next reflect.StructField
		if at.Type.Kind() == reflect.Struct {
			next, _ = at.Type.FieldByName(name)
		}
		if len(next.Index) != 1 { // missing, or promoted: then its offset is relative to the embedded struct
			layoutErrors = append(layoutErrors, fmt.Errorf("no field %s.%s", owner.Name(), path))
			return at
		}
		at.Type, at.Offset = next.Type, at.Offset+next.Offset
	}
	if !typeOK(at.Type) {
		layoutErrors = append(layoutErrors, fmt.Errorf("an unexpected type for %s.%s: %v", owner.Name(), path, at.Type))
	}
	return at
}

// valueOf returns field f of p as a settable value, even if the field is unexported.
func valueOf[S any](p *S, f reflect.StructField) reflect.Value {
	return reflect.NewAt(f.Type, unsafe.Add(unsafe.Pointer(p), f.Offset)).Elem()
}

// allocator returns a function that allocates a zero value of the server's S. new(S) would only allocate a placeholder.
func allocator[S any]() func() *S {
	t := typeOf[S]()
	return func() *S { return (*S)(reflect.New(t).UnsafePointer()) }
}

// copier returns a function that copies the named fields, whatever their types, from one of the server's S to another.
func copier[S any](names ...string) func(to, from *S) {
	var fields []reflect.StructField
	for _, name := range names {
		fields = append(fields, locate[S](name, func(reflect.Type) bool { return true }))
	}
	return func(to, from *S) {
		for _, f := range fields {
			valueOf(to, f).Set(valueOf(from, f))
		}
	}
}

// keys gives access to the keys of a map in the server's struct S. The keys are strings, and the values have any type.
type keys[S any] struct{ field reflect.StructField }

func findKeys[S any](name string) keys[S] {
	return keys[S]{locate[S](name, func(t reflect.Type) bool {
		return t.Kind() == reflect.Map && t.Key() == reflect.TypeFor[string]()
	})}
}

func (k keys[S]) len(p *S) int { return valueOf(p, k.field).Len() }

func (k keys[S]) has(p *S, key string) bool {
	return valueOf(p, k.field).MapIndex(reflect.ValueOf(key)).IsValid()
}

// set adds the key with a zero value, or deletes it.
func (k keys[S]) set(p *S, key string, present bool) {
	m := valueOf(p, k.field)
	if !present {
		m.SetMapIndex(reflect.ValueOf(key), reflect.Value{})
		return
	}
	if m.IsNil() {
		m.Set(reflect.MakeMap(m.Type()))
	}
	m.SetMapIndex(reflect.ValueOf(key), reflect.Zero(m.Type().Elem()))
}

// checkSameLayout checks that the server's S has exactly the named fields, in that order and with the types of M's
// fields, so that a pointer to one can be used as a pointer to the other. It adds to layoutErrors if not.
func checkSameLayout[S, M any](names ...string) bool {
	same := slices.EqualFunc(reflect.VisibleFields(reflect.TypeFor[M]()), reflect.VisibleFields(typeOf[S]()),
		func(our, their reflect.StructField) bool {
			return our.Type == their.Type && names[our.Index[0]] == their.Name
		})
	if !same {
		layoutErrors = append(layoutErrors, fmt.Errorf("a struct %s whose fields differ from %v", typeOf[S]().Name(), names))
	}
	return same
}

// standsFor reports whether ours is the same type as theirs once each of this package's placeholders is replaced by the
// server's type of the same name.
func standsFor(ours, theirs reflect.Type) bool {
	if ours == theirs || ours.Kind() != theirs.Kind() {
		return ours == theirs
	}
	switch ours.Kind() {
	case reflect.Pointer, reflect.Slice:
		return standsFor(ours.Elem(), theirs.Elem())
	case reflect.Map:
		return standsFor(ours.Key(), theirs.Key()) && standsFor(ours.Elem(), theirs.Elem())
	case reflect.Func:
		return slices.EqualFunc(slices.Collect(ours.Ins()), slices.Collect(theirs.Ins()), standsFor) &&
			slices.EqualFunc(slices.Collect(ours.Outs()), slices.Collect(theirs.Outs()), standsFor)
	default:
		return ours.Name() != "" && withServerPath(ours.PkgPath()) == theirs.PkgPath() &&
			withServerPath(ours.Name()) == theirs.Name()
	}
}

// withServerPath replaces this package's import path in name with the server's. Besides package paths, that applies to
// the names of generic types, which include the paths of their type arguments.
func withServerPath(name string) string {
	return strings.ReplaceAll(name, reflect.TypeFor[opaque]().PkgPath(), reflect.TypeFor[server.Server]().PkgPath())
}

// typeOf returns the server's type that S stands for. If there is none, it returns S itself, so that lookups of its
// fields fail.
//
// Types such as raft, fileStore and memStore cannot be reached from the fields of any exported type, and creating an
// instance to inspect would need a store on disk. So typeOf searches the binary's type table by name, as
// reflect.PointerTo does.
func typeOf[S any]() reflect.Type {
	ours := reflect.TypeFor[S]()
	for _, candidate := range typesByString("*server." + withServerPath(ours.Name())) {
		if t := toType(candidate).Elem(); standsFor(ours, t) {
			return t
		}
	}
	return ours
}

// The Go project keeps these two functions available to go:linkname: see go.dev/issue/67401.

//go:linkname typesByString reflect.typesByString
func typesByString(name string) []unsafe.Pointer

//go:linkname toType reflect.toType
func toType(t unsafe.Pointer) reflect.Type
