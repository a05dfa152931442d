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
