package repair

import (
	"slices"
	"testing"
)

func TestDecide(t *testing.T) {
	const n3 = "n3"
	whole, hurt, none := testimony{Node: n3, HasCopy: true, Whole: true}, testimony{Node: "n1", HasCopy: true},
		testimony{Node: "n1"}
	for _, c := range []struct {
		name string
		evidence
		do   action
		with []string
	}{
		{"the own log has the rest", evidence{logged: true, replicas: 3, nodes: 3}, replay, nil},
		{"the own log has the rest, and so has another copy", evidence{logged: true, replicas: 3, nodes: 3,
			others: []testimony{whole}}, replay, nil},
		{"one whole copy is enough", evidence{replicas: 3, nodes: 3, others: []testimony{whole}}, fetch, []string{n3}},
		{"a whole copy is better than a damaged one", evidence{replicas: 3, nodes: 3, others: []testimony{hurt, whole}},
			fetch, []string{n3}},
		{"no copy is whole", evidence{replicas: 3, nodes: 3, others: []testimony{hurt, {Node: n3, HasCopy: true}}}, merge,
			[]string{"n1", n3}},
		{"a node that may have a whole copy is silent", evidence{replicas: 3, nodes: 3, others: []testimony{hurt}}, wait,
			nil},
		{"another node has yet to apply its log", evidence{patient: true, replicas: 3, nodes: 3,
			others: []testimony{hurt, {Node: n3, HasCopy: true, Replays: true}}}, wait, nil},
		{"salvage does not wait for that", evidence{replicas: 3, nodes: 1,
			others: []testimony{{Node: n3, HasCopy: true, Replays: true}}}, merge, []string{n3}},
		{"no answer", evidence{replicas: 3, nodes: 3}, wait, nil},
		{"one replica", evidence{replicas: 1, nodes: 3}, merge, nil},
		{"all replicas are known, and two nodes without one are silent",
			evidence{replicas: 3, nodes: 5, others: []testimony{hurt, {Node: n3, HasCopy: true}}}, merge, []string{"n1", n3}},
		{"a node without a copy is no replica", evidence{replicas: 3, nodes: 5, others: []testimony{hurt, {Node: n3},
			{Node: "n4"}}}, wait, nil},
		{"it was deleted meanwhile", evidence{replicas: 3, nodes: 3, others: []testimony{none, {Node: n3}}}, merge, nil},
		{"the number of replicas is not known", evidence{nodes: 3, others: []testimony{hurt}}, wait, nil},
		{"it is not known, and all nodes answer", evidence{nodes: 3, others: []testimony{hurt, {Node: n3}}}, merge,
			[]string{"n1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if do, with := decide(c.evidence); do != c.do || !slices.Equal(with, c.with) {
				t.Errorf("%s with %q, want %s with %q", do, with, c.do, c.with)
			}
		})
	}
}
