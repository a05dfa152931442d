package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A cluster that loses two of its three nodes", scenario("quorum-loss"), func() {
	proof := run()

	It("acknowledges no write", func() {
		Expect(proof).To(Prove("no-ack-*"))
	})
	It("says within five seconds that it is not ready", func() {
		Expect(proof).To(Prove("survivor-not-ready-*", "no-false-ready"))
	})
	It("takes writes again when one node is back", func() {
		Expect(proof).To(Prove("writes-return-*"))
	})
	It("loses no acknowledged write", func() {
		Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
	})
})
