package calls_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test deleted-details
func TestDeletedDetailsHaveALimit(t *testing.T) {
	const details = `{"deleted_details":true}`
	c := newCluster(t, true)
	withGap := func(more string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, more)
			c.publish(name, "abc")
			c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":2}`))
			c.holds(name, 2, 3)
			c.check(c.api("STREAM.INFO."+name, details))
			for _, srv := range c.servers { // as a mirror does
				if m, ok := seam.FindStream(srv, "BUS", name); ok {
					c.check(m.Store().SkipMsgs(4, 10_000_000))
				}
			}
			for _, request := range []string{details, "{}" + details} {
				if err := c.api("STREAM.INFO."+name, request); err == nil || !strings.Contains(err.Error(), "10000001 deleted") {
					c.Errorf("%s gives %v", request, err)
				}
			}
			c.check(c.api("STREAM.INFO."+name, `{"subjects_filter":">"}`))
		}
	}
	c.all(map[string]func(*cluster, string){"R3": withGap(""), "R1": withGap(`,"num_replicas":1`)})
}
