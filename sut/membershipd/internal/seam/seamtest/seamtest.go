// Package seamtest lets tests read and spoil any private field of nats-server. Production code may not import it.
package seamtest

import (
	"fmt"
	"reflect"
)

// Field returns a field of an addressable struct.
func Field[T any](v reflect.Value, name string) (*T, error) {
	f := v.FieldByName(name)
	if want := reflect.TypeFor[T](); !f.IsValid() || f.Type() != want {
		return nil, fmt.Errorf("%v has no field %q of the type %v", v.Type(), name, want)
	}
	return (*T)(f.Addr().UnsafePointer()), nil
}
