package control

import (
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func countNodes(n *yaml.Node) int {
	total := 1
	for _, child := range n.Content {
		total += countNodes(child)
	}
	return total
}

func TestEntriesBoundTheNodesOfAFile(t *testing.T) {
	const n = 1000
	for _, form := range []struct{ before, entry, after string }{
		{"", "a: b\n", ""}, {"", "a:\n", ""}, {"", "a:\r", ""}, {"", "a:\u2028", ""}, {"", "a: b,\n", ""},
		{"", "-\n", ""}, {"", "- a:\n", ""}, {"", "- - -\n", ""}, {"", "?\n", ""},
		{"[", "a,", "]"}, {"[", "[],", "]"}, {"[", "a: b,", "]"}, {"[", `"a":b,`, "]"}, {"[", "?a,", "]"},
		{"{", "a,", "}"}, {"{", `"a":"b",`, "}"}, {"{", "{}: {},", "}"},
	} {
		text := []byte(form.before + strings.Repeat(form.entry, n) + form.after)
		var document yaml.Node
		if err := yaml.Unmarshal(text, &document); err != nil {
			t.Fatalf("%q: %v", form.entry, err)
		}
		if nodes, entries := countNodes(&document), countEntries(text); nodes < n || nodes > 3*entries+2 {
			t.Errorf("%q: %d entries yield %d nodes", form.entry, entries, nodes)
		}
	}
}

func TestEachEntryOfAnOrdinaryFileCountsOnce(t *testing.T) {
	for _, text := range []string{
		"users:\n  ann-b:\n    expires: 2030-01-31T18:00:00Z\n    sso:\n      iss: https://id.example/a?b\n",
		"users:\n  ann-b: {expires: 2030-01-31T18:00:00Z, sso: {iss: a}}\n",
		`{"users":{"ann":{"role":"a","sso":{"iss":"a"}}}}`,
		`{"users": {"ann": {"role": "a", "sso": {"iss": "a"}}}}`,
		"##### roles\nroles:\n  a:\n    deny:\n      - b\n",
	} {
		if got := countEntries([]byte(text)); got != 5 {
			t.Errorf("%d entries, want 5, in\n%s", got, text)
		}
	}
}

func TestTooManyEntriesAreRefused(t *testing.T) {
	atLimit := strings.Repeat("-\n", maxEntries)
	if err := CheckFileSize([]byte(atLimit)); err != nil {
		t.Error(err)
	}
	if err := CheckFileSize([]byte(atLimit + "-\n")); err == nil || !strings.Contains(err.Error(), "limit is 3000000") {
		t.Errorf("one entry more gives %v", err)
	}
}

func TestTooManyRecordsAreRefused(t *testing.T) {
	var document yaml.Node
	if err := yaml.Unmarshal([]byte("roles: {a: {streams: {A: read, B: read}}}\nusers: {b: }"), &document); err != nil {
		t.Fatal(err)
	}
	for earlier, wantRefusal := range map[int]bool{maxRecords - 2: false, maxRecords - 1: true} {
		d := decoder{records: earlier}
		if err := d.decode(document.Content[0], reflect.ValueOf(&File{}).Elem()); (err != nil) != wantRefusal {
			t.Errorf("two records after %d: %v", earlier, err)
		}
	}
}
