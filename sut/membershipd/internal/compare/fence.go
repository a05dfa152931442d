package compare

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// lastResort is longer than an election. Only the fenced replica's log may be long enough to win one.
const lastResort = 10 * time.Second

// fence keeps a replica from leading and from answering reads. It still votes, and stores its log.
type fence struct {
	hopeful time.Time // when the group last had a leader, or no quorum to elect one
	waived  bool
}

// fenceAll fences the replicas that differ and their consumers, and frees the others.
func (c *Comparer) fenceAll() {
	c.fencer.Lock()
	defer c.fencer.Unlock()
	wanted := map[*replica]bool{} // whether it is outvoted
	c.update(func() {
		for _, r := range c.replicas {
			for _, cause := range []*replica{r, r.stream} {
				if cause != nil && cause.finding != nil && cause.finding.fenced {
					wanted[r] = cause.finding.outvoted
				}
			}
		}
	})
	for r := range c.fences {
		if _, stays := wanted[r]; !stays {
			delete(c.fences, r)
			c.withhold(r, leadership.Fence, false)
			c.withhold(r, leadership.Outvoted, false)
			c.withhold(r, leadership.Differs, false)
		}
	}
	for r, outvoted := range wanted {
		if c.fences[r] == nil {
			c.fences[r] = &fence{hopeful: time.Now()}
		}
		c.withhold(r, leadership.Differs, true)
		c.withhold(r, leadership.Outvoted, outvoted)
		c.keepFromLeading(r, c.fences[r])
	}
}

func (c *Comparer) keepFromLeading(r *replica, f *fence) {
	if s, known := c.raft.Status(r.Node); known {
		up, nodes := c.Up(), 1
		for _, id := range s.Members {
			if up[c.js.NodeName(id)] {
				nodes++
			}
		}
		relieved := r.Node.Leader() && slices.ContainsFunc(r.Node.Peers(), func(p *server.Peer) bool {
			return p.ID != c.self && p.Current
		})
		if relieved || nodes < s.Quorum || s.State == server.Follower && time.Since(s.Heard) < seam.LeaderSilence {
			f.hopeful = time.Now()
		}
		waived := time.Since(f.hopeful) > lastResort
		if waived && !f.waived {
			c.Log.Warn("no other replica is elected: one that differs may lead until another has its log", "what", r.name)
		}
		f.waived = waived
	}
	// A consumer's only voter must lead to hand over its state. It is paused if its stream is outvoted.
	held := !f.waived && (r.stream == nil || !seam.OnlyVoter(r.Node))
	c.withhold(r, leadership.Fence, held)
	if held {
		c.Leadership.StepDown(r.Node, leadership.Fence)
	}
}

// withhold gives a replica one of the fence's reasons, or takes it back.
func (c *Comparer) withhold(r *replica, why leadership.Reason, held bool) {
	if held {
		_ = c.Leadership.Hold(r.Member, why) // only the pause of a log can fail
	} else {
		c.Leadership.Release(r.Member, why)
	}
}
