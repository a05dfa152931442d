package calls_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// straddled creates the messages a, a, b, b, and returns the time between the first two.
func (c *cluster) straddled(name, more string) (start string) {
	c.create(name, more)
	c.publish(name, "a")
	start = time.Now().Format(time.RFC3339Nano)
	c.publish(name, "abb")
	c.holds(name, 4, 4)
	return start
}

// ephemeral creates or edits the consumer "c", with two filters.
func (c *cluster) ephemeral(name, start, more string) {
	c.check(c.api("CONSUMER.CREATE."+name+".c", fmt.Sprintf(`{"stream_name":%q,"config":{"name":"c",`+
		`"inactive_threshold":3600000000000,"deliver_policy":"by_start_time","opt_start_time":%q,`+
		`"filter_subjects":["%[1]s.a","%[1]s.b"]%[3]s}}`, name, start, more)))
}

func TestEphemeralConsumersBeginAtTheirStartTime(t *testing.T) {
	pulled := func(stream, consumer string) func(*cluster, string) {
		return func(c *cluster, name string) {
			start := c.straddled(name, stream)
			for want := uint64(2); want <= 3; want++ {
				c.ephemeral(name, start, fmt.Sprintf(`%s,"description":"%d"`, consumer, want))
				if _, seq := c.next(name); seq != want {
					c.Fatalf("the consumer delivers %d, want %d", seq, want)
				}
			}
			info, err := c.js.Consumer(c.Context(), name, "c")
			c.check(err)
			if got := info.CachedInfo().Config; got.OptStartTime == nil || got.OptStartSeq != 0 || got.Durable != "" {
				c.Errorf("the consumer has the settings %+v", got)
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"R3":     pulled("", `,"ack_policy":"none","mem_storage":true`),
		"R1":     pulled(`,"num_replicas":1`, `,"ack_policy":"explicit"`),
		"memory": pulled(`,"storage":"memory"`, `,"ack_policy":"all"`),
		"pushed": func(c *cluster, name string) {
			sub, err := c.js.Conn().SubscribeSync(name)
			c.check(err)
			c.everyNodeKnows(name)
			c.ephemeral(name, c.straddled(name, ""), `,"deliver_subject":"pushed"`)
			msg, err := sub.NextMsg(servertest.WaitTimeout)
			c.check(err)
			if meta, err := msg.Metadata(); err != nil || meta.Sequence.Stream != 2 || meta.NumPending != 2 {
				c.Errorf("the consumer begins with %+v (%v)", meta, err)
			}
		},
		"edited": func(c *cluster, name string) { // a consumer that waits for its start time gets all new messages
			start := time.Now().Add(time.Hour).Format(time.RFC3339)
			c.straddled(name, "")
			c.ephemeral(name, start, `,"ack_policy":"explicit"`)
			c.publish(name, "a")
			c.holds(name, 5, 5)
			c.ephemeral(name, start, `,"ack_policy":"explicit","description":"edited"`)
			if _, seq := c.next(name); seq != 5 {
				c.Errorf("the consumer begins at %d, want 5", seq)
			}
		},
	})
}

func TestCopiesBeginAtTheirStartTime(t *testing.T) {
	copies := func(field string) func(*cluster, string) {
		return func(c *cluster, name string) {
			origin := name + "-origin"
			c.create(name, `,"subjects":null,`+fmt.Sprintf(field, fmt.Sprintf(
				`{"name":%q,"opt_start_time":%q,"subject_transforms":[{"src":"%[1]s.a"},{"src":"%[1]s.b"}]}`,
				origin, c.straddled(origin, ""))))
			c.everywhere(name, "has copied", func(m seam.Machine) bool { return m.Store().State().Msgs == 3 })
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"mirror": copies(`"mirror":%s`), "source": copies(`"sources":[%s]`)})
}

// A node that starts or catches up creates consumers without the hook at their assignment. That hook is missing here
// because the servers are hooked only once they run.
func TestAStartTimeHoldsWithoutTheAssignmentHook(t *testing.T) {
	c := newCluster(t, false)
	for _, overhear := range c.overhear {
		overhear()
	}
	begins := func(consumer string) func(*cluster, string) {
		return func(c *cluster, name string) {
			start := c.straddled(name, `,"num_replicas":1`)
			got := c.firstDeliveries(name, consumer, 3, func(more string) { c.ephemeral(name, start, more) })
			if !slices.Equal(got, []uint64{2, 3, 4}) {
				c.Errorf("the consumer delivers %v, want 2 to 4", got)
			}
		}
	}
	c.all(map[string]func(*cluster, string){
		"pulled": begins(`,"ack_policy":"explicit"`),
		"pushed": begins(`,"ack_policy":"none","mem_storage":true,"deliver_subject":"pushed"`),
	})
}

// firstDeliveries creates the consumer "c" with the settings more, and returns the stream sequences of its first
// deliveries, whose consumer sequences must have no gap. A push consumer must deliver to the stream's name. A pull
// consumer gets a single request.
func (c *cluster) firstDeliveries(name, more string, count int, create func(more string)) (seqs []uint64) {
	sub, err := c.js.Conn().SubscribeSync(name)
	c.check(err)
	c.everyNodeKnows(name)
	create(more)
	if !strings.Contains(more, "deliver_subject") {
		pull := "$JS.API.CONSUMER.MSG.NEXT." + name + ".c"
		c.everyNodeKnows(pull)
		c.check(c.js.Conn().PublishRequest(pull, name, fmt.Append(nil, count)))
	}
	for range count {
		msg, err := sub.NextMsg(servertest.WaitTimeout)
		c.check(err)
		meta, err := msg.Metadata()
		c.check(err)
		if seqs = append(seqs, meta.Sequence.Stream); meta.Sequence.Consumer != uint64(len(seqs)) {
			c.Errorf("delivery %d has the consumer sequence %d", len(seqs), meta.Sequence.Consumer)
		}
	}
	return seqs
}

func TestAResetOutlastsTheCheckOfTheStartTime(t *testing.T) {
	const name = "S"
	c := newCluster(t, true)
	c.ephemeral(name, c.straddled(name, `,"num_replicas":1`), `,"ack_policy":"explicit"`)
	c.insist("the consumer is reset", func(c *cluster) error { return c.api("CONSUMER.RESET.S.c", `{"seq":3}`) })
	if _, seq := c.next(name); seq != 3 {
		c.Errorf("after a reset to 3, the consumer delivers %d", seq)
	}
}

//workaround:test consumer-start
func TestLastPerSubjectRespectsFiltersThatCoverTheStream(t *testing.T) {
	// The stream has the messages x, a, a, y, b, y, z, and then keeps only the subjects a and b.
	delivers := func(consumer string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, "")
			c.publish(name, "xaaybyz")
			subjects := fmt.Sprintf(`["%s.a","%[1]s.b"]`, name)
			c.check(c.edit(name, `,"subjects":`+subjects))
			c.everywhere(name, "has two subjects", func(m seam.Machine) bool {
				return len(m.Config().Subjects) == 2 && m.Store().State().Msgs == 7
			})
			got := c.firstDeliveries(name, consumer, 3, func(more string) {
				c.check(c.api("CONSUMER.CREATE."+name+".c", fmt.Sprintf(`{"stream_name":%q,"config":{"name":"c",`+
					`"inactive_threshold":3600000000000,"ack_policy":"explicit","deliver_policy":"last_per_subject",`+
					`"filter_subjects":%s%s}}`, name, subjects, more)))
				c.publish(name, "a")
			})
			if !slices.Equal(got, []uint64{3, 5, 8}) {
				c.Errorf("the consumer delivers %v, want 3, 5 and 8", got)
			}
			if strings.Contains(consumer, "durable_name") {
				c.check(c.api("CONSUMER.RESET."+name+".c", ""))
				if _, seq := c.next(name); seq != 5 {
					c.Errorf("after a reset, the consumer delivers %d, want 5", seq)
				}
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"durable": delivers(`,"durable_name":"c"`),
		"pulled":  delivers(""),
		"pushed":  delivers(`,"deliver_subject":"pushed"`),
	})
}
