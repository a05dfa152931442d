package check

import (
	"math"
	"reflect"
)

// Sparser returns the spec for a run that did only a share of the usual operations; 0 means all of
// them. It scales the parameters with the tag "sparse": numbers of operations, and polls a second.
func (s Spec) Sparser(density float64) Spec {
	c, err := s.checker()
	if density == 0 || err != nil {
		return s
	}
	if outer, ok := c.(Trimmed); ok {
		outer.Check = outer.Check.Sparser(density)
		return Of(outer)
	}
	params := reflect.New(reflect.TypeOf(c)).Elem()
	params.Set(reflect.ValueOf(c))
	for i := range params.NumField() {
		switch v := params.Field(i); {
		case params.Type().Field(i).Tag.Get("sparse") == "":
		case v.CanFloat():
			v.SetFloat(v.Float() * density)
		default:
			v.SetInt(int64(Sparser(int(v.Int()), density)))
		}
	}
	return Of(params.Interface().(Checker))
}

// Sparser returns that share of n, at least 1. Numbers below 1 have meanings of their own and stay.
func Sparser(n int, density float64) int {
	if density == 0 || n < 1 {
		return n
	}
	return max(1, int(math.Round(float64(n)*density)))
}
