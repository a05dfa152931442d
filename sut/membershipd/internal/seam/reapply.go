package seam

// StartWithStreamReplicas applies a copy of a consumer's assignment as if it had no num_replicas. Call it only
// from the goroutine that applies assignments, while the meta group replays its log.
func (g *Assigner) StartWithStreamReplicas(a Asset) {
	lock := jsLock.of(g.js)
	lock.RLock()
	ca := appliedConsumer(g.js, a.Account, a.Stream, a.ConsumerName)
	if ca != nil {
		ca = copyConsumerAssignment(ca)
	}
	lock.RUnlock()
	if ca == nil {
		return
	}
	config := caConfig.of(ca)
	assigned, inheriting := *config, **config
	inheriting.Replicas = 0
	*config = &inheriting
	applyConsumerAssignment(g.js, ca)
	lock.Lock()
	defer lock.Unlock()
	*config = assigned
}
