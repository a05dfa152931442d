// Package seamtest lets tests read and overwrite any private field of nats-server, for example to corrupt its state.
// Production code must not import it.
package seamtest

import (
	"fmt"
	"reflect"
)

// Field returns a pointer to the named field of v, which must be an addressable struct. The field may be unexported.
// Field fails if there is no such field of type T.
func Field[T any](v reflect.Value, name string) (*T, error) {
	f := v.FieldByName(name)
	if want := reflect.TypeFor[T](); !f.IsValid() || f.Type() != want {
		return nil, fmt.Errorf("%v has no field %q of the type %v", v.Type(), name, want)
	}
	return (*T)(f.Addr().UnsafePointer()), nil
}
