package drive

import (
	"slices"
	"strings"
	"testing"
)

func TestValuesAreFoundInBothForms(t *testing.T) {
	vs := NewValues()
	first, id := vs.next(true)
	second, number := vs.next(false)
	text := strings.ToUpper(id) + "\x001" + number + "2 " + second.id() + " " + string(first[:4]) + "000002"
	if got, want := vs.FindAll([]byte(text)), []string{id, number, number}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestValuesAreNotFoundInTimestamps(t *testing.T) {
	vs := &Values{prefix: []byte("1234")}
	vs.next(false)
	for text, want := range map[string]int{
		`{"ns":1799075651234000000}`:     0,
		"1799071234000000":               0, // microseconds
		"1791234000000":                  0, // milliseconds
		"1799075651234000000,1234000000": 1,
		"1234000000000":                  1,
		"id=%221234000000%22":            1,
		"202701041234000000":             1,
	} {
		if got := vs.FindAll([]byte(text)); len(got) != want {
			t.Errorf("%s: found %q, want %d values", text, got, want)
		}
	}
}

func TestMistakesOfADriver(t *testing.T) {
	for want, s := range map[string]Spec{
		"needs one of":            {HTTP: "http://api", Publish: "a"},
		"is not a request":        {HTTP: "POST http://api:PORT/"},
		"is not a subject":        {Publish: "orders.*"},
		"not in your environment": {Publish: "a", Body: "${NO_SUCH_VARIABLE}"},
		"the limit is":            {Publish: "a", Rate: 1e6},
	} {
		if err := s.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestNameOfARequestHasNoSecret(t *testing.T) {
	if got := (Spec{HTTP: "http://u:secret@api/orders?key=secret", Body: "secret"}).String(); got != "POST /orders" {
		t.Error(got)
	}
}
