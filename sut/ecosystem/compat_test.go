package ecosystem_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// releases have a list each in testdata, of what their daemon offered.
var releases = []string{"5da7d72", "a09a63c", "6e58a22c", "f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a"}

// promised returns the lines of one kind in the list of a release, without the kind.
func promised(t *testing.T, release, kind string) (lines []string) {
	t.Helper()
	b, err := os.ReadFile("testdata/" + release + "/daemon.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, kind+" "); ok {
			lines = append(lines, strings.TrimSpace(rest))
		}
	}
	if len(lines) == 0 {
		t.Fatalf("the list of %s has no %s", release, kind)
	}
	return lines
}

// wantKept fails for each line of one kind that a release had, and that is not in have.
func wantKept(t *testing.T, release, kind string, have []string) {
	t.Helper()
	for _, line := range promised(t, release, kind) {
		if !slices.Contains(have, line) {
			t.Errorf("release %s had this, which is gone or has changed: %s %s", release, kind, line)
		}
	}
}

// TestReleasesKeepTheirAlerts: each release has a rule file with all its names. The two files differ
// in nothing else.
func TestReleasesKeepTheirAlerts(t *testing.T) {
	current, former := readRules(t), readRuleFile(t, "../deploy/alerts/former-names/unibus.rules.yml")
	for release, rules := range map[string][]rule{"5da7d72": former, "a09a63c": current, "6e58a22c": current,
		"f3fc52bb": current, "cb3bef2b": current, "531ec4e2": current, "77cd8d2a": current} {
		var have []string
		for _, r := range rules {
			have = append(have, r.Alert+" "+r.Labels["severity"])
		}
		wantKept(t, release, "alert", have)
	}
	if len(former) != len(current) {
		t.Fatalf("the file with the former names has %d rules, the other one %d", len(former), len(current))
	}
	for i, r := range former {
		if r.Alert = current[i].Alert; !reflect.DeepEqual(r, current[i]) {
			t.Errorf("%s differs in the file with the former names", r.Alert)
		}
	}
}

// TestReleasesKeepTheirStatusFields is about /statusz and cluster.status, which both send a
// health.Status.
func TestReleasesKeepTheirStatusFields(t *testing.T) {
	for _, release := range releases {
		wantKept(t, release, "status", jsonFields("", reflect.TypeFor[health.Status](), false))
	}
}

// jsonFields lists paths with their types. A field that is always sent keeps the promise of an
// optional one too, so it is listed both ways.
func jsonFields(path string, typ reflect.Type, optional bool) (lines []string) {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		return jsonFields(path, typ.Elem(), true)
	case kind == reflect.Slice:
		return jsonFields(path+"[]", typ.Elem(), optional)
	case kind == reflect.Map:
		return jsonFields(path+".*", typ.Elem(), optional)
	case kind == reflect.Struct && !typ.Implements(reflect.TypeFor[json.Marshaler]()):
		for _, f := range reflect.VisibleFields(typ) {
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if name != "" && name != "-" {
				lines = append(lines, jsonFields(path+"."+name, f.Type, optional || options != "")...)
			}
		}
		return lines
	case optional:
		return []string{fmt.Sprint(path, " ", kind, " optional")}
	default:
		return []string{fmt.Sprint(path, " ", kind), fmt.Sprint(path, " ", kind, " optional")}
	}
}

// TestReleasesKeepTheirEndpoints asks a running cluster for its routes, subjects and metrics.
func TestReleasesKeepTheirEndpoints(t *testing.T) {
	b := converged(t)
	b.everything(t)
	subjects, metrics := b.subjects(t), b.metrics(t)
	base := strings.TrimSuffix(b.Nodes()[0].Endpoints().Live, "/livez")
	for _, release := range releases {
		wantKept(t, release, "subject", subjects)
		wantKept(t, release, "metric", metrics)
		for _, route := range promised(t, release, "route") {
			code, _, err := observe.Get(t.Context(), base+route)
			if err != nil || code != http.StatusOK && code != http.StatusServiceUnavailable {
				t.Errorf("release %s had the route %s: %d, %v", release, route, code, err)
			}
		}
	}
}

// subjects are those at which the control API listens.
func (b *bus) subjects(t *testing.T) (all []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	m, err := b.dial(t, 0).Request(ctx, "$SRV.INFO.unibus", nil)
	if err != nil {
		t.Fatal(err)
	}
	var info micro.Info
	if err := json.Unmarshal(m.Data, &info); err != nil {
		t.Fatal(err)
	}
	for _, e := range info.Endpoints {
		all = append(all, strings.Replace(e.Subject, "."+info.Metadata["node"], ".NODE", 1))
	}
	return all
}

// metrics lists "NAME TYPE" of what the nodes expose, and "NAME TYPE LABEL" for each label.
func (b *bus) metrics(t *testing.T) (all []string) {
	t.Helper()
	for _, n := range b.Nodes() {
		for name, family := range scrape(t, n) {
			line := name + " " + strings.ToLower(family.GetType().String())
			all = append(all, line)
			for _, label := range family.GetMetric()[0].GetLabel() {
				all = append(all, line+" "+label.GetName())
			}
		}
	}
	return all
}
