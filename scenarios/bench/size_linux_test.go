package bench

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestSizesCheck(t *testing.T) {
	const free = 30e9
	for _, c := range []struct {
		rows     string
		scale    float64
		replicas int
		refusal  string
	}{
		{"", 1, 3, ""},
		{"start", 10, 1, ""},
		{"idle audit", 100, 3, ""},
		{"", 10, 1, "needs 34 GB"},
		{"start", 10, 3, "needs 64 GB"},
		{"scrub", 100, 1, "needs 101 GB"},
		{"launch", 1, 1, "--rows"},
		{"", 0, 1, "--scale"},
		{"", math.NaN(), 1, "--scale"},
		{"", 1, 2, "--replicas"},
	} {
		err := Sizes{strings.Fields(c.rows), []float64{c.scale}, c.replicas, time.Second}.check(free)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
