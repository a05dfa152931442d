package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A control plane with one replica", func() {
	When("its node is lost", scenario("r1-spof"), func() {
		proof := run()

		It("is a single point of failure", func() {
			Expect(proof).To(Refute("r1-available", "r1-durable"))
		})
		It("says so, to clients and to probes", func() {
			Expect(proof).To(Prove("errors-not-timeouts", "not-ready-while-down"))
		})
		It("takes writes when the node is back", func() {
			Expect(proof).To(Prove("recovers-with-node"))
		})
	})

	When("it grows to three replicas", scenario("r1-to-r3"), func() {
		proof := run()

		It("takes writes meanwhile", func() {
			Expect(proof).To(Prove("scales-under-load"))
		})
		It("survives the loss of its first node", func() {
			Expect(proof).To(Prove("available-without-holder", "control-durable"))
		})
	})
})
