package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A cluster that starts cold", func() {
	When("its nodes come up in any order, after a stop, a kill or a lost disk", scenario("cold-start"), func() {
		proof := run()

		It("converges every time", func() {
			Expect(proof).To(Prove("converged"))
		})
		It("loses no acknowledged write", func() {
			Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
		})
	})

	When("two of its three disks are empty", scenario("wiped-majority"), func() {
		proof := run()

		It("converges", func() {
			Expect(proof).To(Prove("converged"))
		})
		It("loses no acknowledged write", func() {
			Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
		})
	})
})
