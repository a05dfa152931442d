package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/sut/cluster"
)

var _ = Describe("A cluster whose leaders and followers are killed in turn", scenario("node-kill"), func() {
	proof := run()

	It("loses no acknowledged write", func() {
		Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
	})
	It("keeps its buckets linearizable", func() {
		Expect(proof).To(Prove("kv-linearizable"))
	})
	It("delivers every job, and none again after its ack", func() {
		Expect(proof).To(Prove("work-queue", "consumers-agree"))
	})
	It("goes on taking writes, from every client", func() {
		Expect(proof).To(Prove("write-gap*", "no-client-stranded"))
	})
	It("keeps the other nodes in the load balancer", func() {
		onlyIfPromised(cluster.ServesDuringElections)
		Expect(proof).To(Prove("in-rotation-*"))
	})
})
