package semantics

import "testing"

func TestTransform(t *testing.T) {
	for _, c := range []struct{ src, dest, subject, want string }{
		{">", "eu.>", "a.b", "eu.a.b"},
		{"a.*.*", "b.{{wildcard(2)}}.$1", "a.x.y", "b.y.x"},
		{"a.*.>", "$KV.{{ Wildcard(1) }}.>", "a.x.y.z", "$KV.x.y.z"},
		{"*", "p.{{partition(1000, 1)}}", "a", "p.220"}, // FNV-1a of "a" is 3826002220
		{"*", "p.{{partition(1000)}}", "a", "p.220"},
		{"*", "p.{{split(1,-)}}", "a-b", ""},
		{"*", "p.$2", "a", ""},
	} {
		if got := transformSubject(c.src, c.dest, c.subject); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
