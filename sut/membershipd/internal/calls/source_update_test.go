package calls_test

import (
	"fmt"
	"testing"
)

//workaround:test source-twice
func TestASourceUpdateCopiesNothingTwice(t *testing.T) {
	// The origin has the messages a, b and a. The stream has copied both a's when the update arrives, and then the
	// origin gets another a and b. In each configuration, %[1]s is the origin's name.
	const onlyA = `{"name":"%[1]s","filter_subject":"%[1]s.a","opt_start_seq":1}`
	update := func(sources string, refused bool, want uint64) func(*cluster, string) {
		return func(c *cluster, name string) {
			origin := name + "-origin"
			c.create(origin, "")
			c.publish(origin, "aba")
			c.create(name, fmt.Sprintf(`,"sources":[`+onlyA+`]`, origin))
			c.holds(name, 2, 2)
			if err := c.edit(name, fmt.Sprintf(`,"description":"new","sources":[`+sources+`]`, origin)); refused {
				c.refuses(err, "set its opt_start_seq")
			} else {
				c.check(err)
			}
			c.publish(origin, "ab")
			c.holds(name, want, want)
		}
	}
	const refused, accepted = true, false
	newCluster(t, true).all(map[string]func(*cluster, string){
		"wider":      update(`{"name":"%[1]s","filter_subject":"%[1]s.*"}`, refused, 3),
		"unfiltered": update(`{"name":"%[1]s"}`, refused, 3),
		"old-start":  update(`{"name":"%[1]s","opt_start_seq":1}`, refused, 3),
		"transform":  update(`{"name":"%[1]s","subject_transforms":[{"src":"%[1]s.a","dest":"x"}]}`, refused, 3),
		"unchanged":  update(onlyA, accepted, 3),
		"respelled":  update(`{"name":"%[1]s","subject_transforms":[{"src":"%[1]s.a"}]}`, accepted, 3),
		"new-start":  update(`{"name":"%[1]s","opt_start_seq":4}`, accepted, 4),
		"disjoint":   update(`{"name":"%[1]s","filter_subject":"%[1]s.b"}`, accepted, 4),
		"second":     update(onlyA+`,{"name":"%[1]s","filter_subject":"%[1]s.b"}`, accepted, 5),
	})
}
