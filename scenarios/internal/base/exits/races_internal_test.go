package exits

import (
	"slices"
	"testing"
)

const raceReport = `==================
WARNING: DATA RACE
Write at 0x00c000124090 by goroutine 8:
  runtime.mapassign_faststr()
      /go/src/internal/runtime/maps/runtime_faststr.go:263 +0x0
  example.com/server.(*store).put()
      /src/server/store.go:12 +0x44
  example.com/server.serve.func1()
      /src/server/serve.go:30 +0x2e

Previous read at 0x00c000124090 by main goroutine:
  example.com/server.(*store).get()
      /src/server/store.go:20 +0xb0

Goroutine 8 (running) created at:
  example.com/server.serve()
      /src/server/serve.go:29 +0xa4
==================
`

func TestRaces(t *testing.T) {
	const (
		line = "[7] 2030/01/01 00:00:00.000000 [INF] Server is ready\n"
		race = "write in server.(*store).put (store.go:12) < server.serve.func1 (serve.go:30); " +
			"previous read in server.(*store).get (store.go:20)"
	)
	for log, want := range map[string][]string{
		line:                           nil,
		line + raceReport + line:       {race},
		raceReport + line + raceReport: {race},
		raceReport + raceReport[:38]:   {race, "the report is cut off"},
		raceReport[:78]:                {"write in an unknown function"},
	} {
		if got := Races([]byte(log)); !slices.Equal(got, want) {
			t.Errorf("the races in\n%s\nare %q, want %q", log, got, want)
		}
	}
}
