package health_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// fillTexts puts text into every string and list of strings in v.
func fillTexts(v reflect.Value, text string) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Type() == reflect.TypeFor[[]string]():
		v.Set(reflect.ValueOf([]string{text}))
	case v.Kind() == reflect.Struct && v.Type().PkgPath() != "time":
		for i := range v.NumField() {
			fillTexts(v.Field(i), text)
		}
	}
}

// The test fills the parts about stored data by reflection, so that it also fails for a text that is added later.
func TestStatusWithoutNames(t *testing.T) {
	const secret = "stream BUS/PAYROLL: no leader"
	s := health.Status{Reason: secret, Reasons: []string{secret, "no meta leader"}, Posture: health.Posture{Why: secret},
		Access: health.Access{Quarantined: []health.Quarantined{{Key: "PAYROLL"}}}}
	for _, part := range []reflect.Value{reflect.ValueOf(&s.Data), reflect.ValueOf(&s.Replicas),
		reflect.ValueOf(&s.Store)} {
		fillTexts(part.Elem(), secret)
	}
	s.Store.Policy, s.Data.Unreplicated.Count = "repair", 1

	got := s.WithoutNames()
	if text, err := json.Marshal(got); err != nil || strings.Contains(string(text), "PAYROLL") {
		t.Errorf("the status names a stream: %s, %v", text, err)
	}
	if got.Data.Unreplicated.Count != 1 || len(got.Store.Lost) == 0 || got.Reasons[1] != "no meta leader" {
		t.Errorf("the status hides that something is wrong: %+v", got)
	}
	if s.Reasons[0] != secret || s.Store.Lost[0] != secret {
		t.Errorf("the original has changed: %+v", s)
	}
}
