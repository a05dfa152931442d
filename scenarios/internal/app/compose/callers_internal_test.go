package compose

import (
	"fmt"
	"testing"
)

func TestCallersOfAService(t *testing.T) {
	p, err := projectOf(t, `environment: {DB: "postgres://u:1@db/shop"}}, db: {image: db},
  proxy: {image: proxy, depends_on: [a]}, load: {image: k6, command: "run proxy:80", depends_on: [db]`)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(p.callers()), "map[a:[proxy] db:[a] proxy:[load]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
