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

// missing is what the variables of layout.go did not find. It is complete before main runs.
var missing []error

// Resolved returns [ErrServer] with all that the embedded server lacks. The package then finds no stream and no Raft
// group. A node learns that from [Check]; code that also serves a bare server asks here.
func Resolved() error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s has %w", ErrServer, server.VERSION, errors.Join(missing...))
}

// opaque has a size, because pointers to empty structs may all be equal.
type opaque struct{ _ byte }

// field is the offset of a T in the server's struct S.
type field[S, T any] uintptr

func (f field[S, T]) of(p *S) *T { return (*T)(unsafe.Add(unsafe.Pointer(p), f)) }

// under reads the field with a lock of the same struct.
func (f field[S, T]) under(lock field[S, sync.RWMutex], p *S) T {
	lock.of(p).RLock()
	defer lock.of(p).RUnlock()
	return *f.of(p)
}

// pointerIn opens an interface that holds a pointer to the server's S.
func pointerIn[S any](v any) *S { return (*S)(reflect.ValueOf(v).UnsafePointer()) }

// find takes the name of a field, or a path through nested structs such as "first.seq".
func find[S, T any](path string) field[S, T] {
	return field[S, T](locate[S](path, func(t reflect.Type) bool { return standsFor(reflect.TypeFor[T](), t) }).Offset)
}

func locate[S any](path string, fits func(reflect.Type) bool) reflect.StructField {
	owner := typeOf[S]()
	at := reflect.StructField{Type: owner}
	for name := range strings.SplitSeq(path, ".") {
		var next reflect.StructField
		if at.Type.Kind() == reflect.Struct {
			next, _ = at.Type.FieldByName(name)
		}
		if len(next.Index) != 1 { // the offset of a promoted field is that in another struct
			missing = append(missing, fmt.Errorf("no field %s.%s", owner.Name(), path))
			return at
		}
		at.Type, at.Offset = next.Type, at.Offset+next.Offset
	}
	if !fits(at.Type) {
		missing = append(missing, fmt.Errorf("another type of %s.%s: %v", owner.Name(), path, at.Type))
	}
	return at
}

func valueOf[S any](p *S, f reflect.StructField) reflect.Value {
	return reflect.NewAt(f.Type, unsafe.Add(unsafe.Pointer(p), f.Offset)).Elem()
}

// maker returns new for the server's S.
func maker[S any]() func() *S {
	t := typeOf[S]()
	return func() *S { return (*S)(reflect.New(t).UnsafePointer()) }
}

// copier returns a function that copies some fields, whatever their types are.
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

// mirrors requires that the server's S has just these fields, with the types of those of M.
func mirrors[S, M any](names ...string) bool {
	same := slices.EqualFunc(reflect.VisibleFields(reflect.TypeFor[M]()), reflect.VisibleFields(typeOf[S]()),
		func(our, their reflect.StructField) bool {
			return our.Type == their.Type && names[our.Index[0]] == their.Name
		})
	if !same {
		missing = append(missing, fmt.Errorf("other fields in %s than %v", typeOf[S]().Name(), names))
	}
	return same
}

// standsFor reports whether two types are the same, but for this package's namesakes of private types.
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
		return ours.Name() != "" && inServer(ours.PkgPath()) == theirs.PkgPath() && inServer(ours.Name()) == theirs.Name()
	}
}

// inServer replaces this package's path, which is also part of the names of generic types.
func inServer(name string) string {
	return strings.ReplaceAll(name, reflect.TypeFor[opaque]().PkgPath(), reflect.TypeFor[server.Server]().PkgPath())
}

// typeOf returns the server's type for S, or else S itself, which has none of the fields.
//
// No exported type leads to raft, fileStore or memStore, and an instance needs a store on disk. So it searches the
// program's table of types, as reflect.PointerTo does.
func typeOf[S any]() reflect.Type {
	ours := reflect.TypeFor[S]()
	for _, candidate := range typesByString("*server." + inServer(ours.Name())) {
		if t := toType(candidate).Elem(); standsFor(ours, t) {
			return t
		}
	}
	return ours
}

// Go keeps these two for linknames: see go.dev/issue/67401.

//go:linkname typesByString reflect.typesByString
func typesByString(name string) []unsafe.Pointer

//go:linkname toType reflect.toType
func toType(t unsafe.Pointer) reflect.Type
