package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A client", func() {
	promise := func() {
		proof := run()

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

	When("its node is killed", scenario("dataplane-kill"), promise)
	When("its node freezes", scenario("dataplane-pause"), promise)
})
