package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A control plane with one replica", func() {
	When("its node is lost (r1-spof)", scenario("r1-spof"), func() {
		proof := run() // the steps of ../r1spof.go, while clients write settings

		It("loses the node with its settings to SIGKILL, and later that node's disk", func() {
			Expect(proof).To(HaveSteps("kill the nodes of holder", "wait 200ms", "wait 10s", "heal"))
			Expect(proof).To(HaveSteps("kill-and-wipe replica of CONTROL/KV_UNIBUS_settings", "wait 3s", "heal"))
		})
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

	When("it grows to three replicas (r1-to-r3)", scenario("r1-to-r3"), func() {
		proof := run()

		It("loses all nodes to SIGKILL, and then the one that had the only replica", func() {
			Expect(proof).To(HaveSteps("scale the buckets to R3", "kill all nodes", "heal", "kill the nodes of holder", "heal"))
		})
		It("takes writes meanwhile", func() {
			Expect(proof).To(Prove("scales-under-load"))
		})
		It("survives the loss of its first node", func() {
			Expect(proof).To(Prove("available-without-holder", "control-durable"))
		})
	})
})
