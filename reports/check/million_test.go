package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
)

// BenchmarkMillion judges a stream of a million messages as a run does, with all self-tests.
func BenchmarkMillion(b *testing.B) {
	const n = 1_000_000
	for name, config := range map[string]string{
		"plain":  "",
		"limits": `"max_msgs":2000000,"max_bytes":1000000000,"max_msgs_per_subject":600000,"max_age":3600000000000,`,
	} {
		b.Run(name, func(b *testing.B) {
			s := (&story{}).stream("S", `"subjects":["s.>"],`+config)
			for i := 1; i <= n; i++ {
				s.publish(i, uint64(i), sec+int64(i)*ms/20)
			}
			h, claim := s.holds(upTo(n)...).end(), check.StreamAccounting{Target: "S", AsConfigured: true}
			h.Drains[0].Last = n
			for b.Loop() {
				if r := check.Judge(claim, &h); r.Verdict != check.Pass {
					b.Fatal(r.Reason)
				}
				check.RunSelfTests(check.Of(claim), &h, 1)
				check.TestObjects([]check.Spec{check.Of(claim)}, &h)
			}
		})
	}
}
