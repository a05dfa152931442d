package main

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
)

func TestCostTables(t *testing.T) {
	got := costTables([]check.CostRow{
		{Work: "idle", Figure: "syncs", Before: 12, Now: 11, Limit: 20},
		{Work: "put", Figure: "syncs", Before: 3, Now: 6, Limit: 3.6},
		{Work: "put", Figure: "latency_us", Before: 21_000, Now: 900, Limit: 42_000},
		{Work: "leak", Figure: "goroutines", Now: 0.01, Limit: 0.25},
	})
	const want = `
work  syncs                   latency_us
idle  11 (12)                 -
put   6.00 (3.00) ABOVE 3.60  900 (21k)

work  goroutines
leak  0.01
`
	if !strings.Contains(got, want) || costTables(nil) != "" {
		t.Error(got)
	}
}
