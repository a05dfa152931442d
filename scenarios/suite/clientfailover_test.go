package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A client", func() {
	promise := func(fault string) {
		proof := run() // the steps of ../clientfailover.go, with eight kinds of clients

		It("loses a follower of its stream, and then the leader", func() {
			Expect(proof).To(HaveSteps(fault+" follower of BUS/ORDERS", "wait 1s", "heal", fault+" leader of BUS/ORDERS"))
		})
		It("is served again in time", func() {
			Expect(proof).To(Prove("*-served"))
		})
		It("moves to another node", func() {
			Expect(proof).To(Prove("*-moved"))
		})
		It("loses no acknowledged write", func() {
			Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
		})
		It("misses no message of its consumer or watcher", func() {
			Expect(proof).To(Prove("pull-consumer", "ordered-consumer", "kv-watcher"))
		})
	}

	When("its node is killed (dataplane-kill)", scenario("dataplane-kill"), func() { promise("kill") })
	When("its node freezes (dataplane-pause)", scenario("dataplane-pause"), func() { promise("pause") })
})
