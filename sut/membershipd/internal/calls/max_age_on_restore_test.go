package calls_test

import (
	"encoding/json"
	"io"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test open-limits
func TestARestoreKeepsMessagesThatNeverExpire(t *testing.T) {
	const maxAge = 100 * time.Millisecond
	restores := func(replicas string, oldFormat bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			more := `,"allow_msg_ttl":true` + replicas
			c.create(name, more)
			c.publish(name, "a")
			c.write(name+".b", nats.Header{server.JSMessageTTL: {"never"}})
			c.holds(name, 2, 2)
			files := c.snapshotOfFiles(name)
			chunks := c.saveAndDelete(name)
			if oldFormat {
				chunks = [][]byte{files, nil}
			}
			await.Sleep(c.Context(), maxAge)

			subject := c.restore(name, more+`,"max_age":100000000`, chunks[:len(chunks)-1])
			reply, err := c.js.Conn().Request(subject, nil, servertest.WaitTimeout)
			c.check(err)
			var response server.JSApiStreamCreateResponse
			c.check(json.Unmarshal(reply.Data, &response))
			c.check(response.ToError())
			if response.Config.MaxAge != maxAge {
				c.Errorf("the response has the max_age %v", response.Config.MaxAge)
			}
			c.everywhere(name, "has max_age, and only the message that never expires", func(m seam.Machine) bool {
				state := m.Store().State()
				return m.Config().MaxAge == maxAge && state.Msgs == 1 && state.FirstSeq == 2
			})
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"R3": restores("", true), "R1": restores(`,"num_replicas":1`, true), "new-format": restores("", false)})
}

// snapshotOfFiles returns a snapshot of a stream in the format of the releases before nats-server 2.15.
func (c *cluster) snapshotOfFiles(name string) (snapshot []byte) {
	for _, srv := range c.servers {
		if m, ok := seam.FindStream(srv, "BUS", name); ok {
			const checkMsgs, withConsumers = false, true
			result, err := m.Store().Snapshot(servertest.WaitTimeout, withConsumers, checkMsgs)
			c.check(err)
			snapshot, err = io.ReadAll(result.Reader)
			c.check(err)
		}
	}
	return snapshot
}
