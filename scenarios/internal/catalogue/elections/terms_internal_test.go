package elections

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestOnlyTermsOfLeadersCount(t *testing.T) {
	got := terms{}
	for _, groups := range []string{
		`{"kept":{"state":"LEADER","term":2},"lost":{"state":"LEADER","term":4},"new":{"state":"CANDIDATE","term":1}}`,
		`{"kept":{"state":"CANDIDATE","term":9},"lost":{"state":"LEADER","term":1}}`,
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"BUS":%s}`, groups)
		}))
		t.Cleanup(node.Close)
		if err := got.add(t.Context(), node.URL); err != nil {
			t.Fatal(err)
		}
	}
	if want := (terms{"kept": 2, "lost": 4, "new": 0}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	groups, deposed, added, maxAdded := got.since(terms{"kept": 2, "lost": 1})
	if groups != 2 || deposed != 1 || added != 3 || maxAdded != 3 {
		t.Errorf("%d groups, %d deposed, %d terms, at most %d; want 2, 1, 3 and 3", groups, deposed, added, maxAdded)
	}
}
