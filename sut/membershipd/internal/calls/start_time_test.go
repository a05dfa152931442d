package calls_test

import (
	"fmt"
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
