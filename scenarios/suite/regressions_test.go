package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
)

var _ = Describe("A bug that was once fixed", func() {
	for _, s := range regressions.Scenarios() {
		Describe(s.Name+": "+s.Doc, scenario(s.Name), func() {
			proof := run()

			var table []TableEntry
			for e, claims := range regressions.Entries(s.Name) {
				table = append(table, Entry(e.Name+": "+e.Doc, claims))
			}
			DescribeTable("stays fixed", func(claims []string) { Expect(proof).To(Prove(claims...)) }, table)
		})
	}
})
