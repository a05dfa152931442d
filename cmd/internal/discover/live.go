package discover

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/checkup"
)

// This file builds a draft from a snapshot of a running cluster. No files exist for such a source, so server
// configurations and stream definitions are generated in the support directory.

const runningCluster = "the running cluster"

// AddRunning adds the servers and streams of a running cluster. If an earlier source defined the servers, the
// running cluster supplies only their release, where that is unknown.
func (d *Draft) AddRunning(r checkup.Deployment) {
	if len(d.sites) > 0 {
		d.note(LeftOut, "the %s of %s: an earlier source gives the shape", plural(len(r.Nodes), "node"), runningCluster)
		for _, s := range d.servers() {
			s.release = cmp.Or(s.release, d.runningRelease(r.Nodes[0]))
		}
	} else {
		d.addRunningServers(r)
	}
	for _, what := range r.Unknown {
		d.note(NotFound, "%s", what)
	}
	var all []workload.Object
	for _, s := range r.Streams {
		objects, err := d.addRunningStream(s)
		if all = append(all, objects...); err != nil {
			d.note(LeftOut, "the stream %s: %v", s.Name, err)
		}
	}
	if len(all) > 0 {
		d.note(Found, "%s: %s", runningCluster, describe(all))
	}
}

func (d *Draft) addRunningServers(r checkup.Deployment) {
	var servers []*server
	configs := map[string]string{} // paths by content
	for _, n := range r.Nodes {
		s := &server{name: n.Name, cluster: n.Cluster, domain: n.Domain, tags: n.Tags, leaf: n.Leaf, gateway: !n.Leaf}
		s.release = d.runningRelease(n)
		if content := runningConfig(n, r.Streams); content != "" {
			if configs[content] == "" {
				configs[content] = d.support.write(fmt.Sprintf("nats-%d.conf", len(configs)+1), content)
			}
			s.config = configs[content]
		}
		servers = append(servers, s)
	}
	d.adopt(runningCluster+": ", groupSites(servers, sameCluster))
	if len(configs) == 0 {
		d.note(NotFound, "the servers' settings and other accounts: only a user of the system account sees them")
	} else {
		d.note(LeftOut, "all settings but max_payload, sync_interval and the names of accounts: put your file into 'config'")
	}
}

// runningRelease returns the release to test for a node, or "" if its version cannot be parsed.
func (d *Draft) runningRelease(n checkup.DeployedNode) string {
	d.note(Found, "%s: nats-server %s", runningCluster, n.Version)
	m := versionTag.FindStringSubmatch(n.Version)
	if m == nil {
		return ""
	}
	if m[0] != n.Version {
		d.note(Guessed, "the release %s for %s", m[0], n.Version)
	}
	return d.supportedRelease("v" + m[1] + m[2])
}

// runningConfig returns a configuration file with the settings that the node reported, or "" if it reported
// none.
func runningConfig(n checkup.DeployedNode, streams []checkup.DeployedStream) string {
	if n.MaxPayload == 0 {
		return ""
	}
	config := fmt.Sprintf("max_payload: %d\n", n.MaxPayload)
	if n.SyncInterval != "" {
		config += fmt.Sprintf("jetstream { sync_interval: %q }\n", n.SyncInterval)
	}
	var accounts []string
	for _, s := range streams {
		if s.Account != "" {
			accounts = append(accounts, fmt.Sprintf("  %q: { jetstream: enabled }\n", s.Account))
		}
	}
	if len(accounts) > 0 {
		config += "accounts {\n" + strings.Join(slices.Compact(accounts), "") + "}\n"
	}
	return config
}

// export is a stream or consumer as 'nats ... info --json' prints it, without its state.
type export struct {
	Stream  string         `json:"stream_name,omitempty"`
	Created string         `json:"created"`
	Config  map[string]any `json:"config"`
}

// addRunningStream writes one file for a stream and its durable consumers, adds it to the draft, and returns
// the objects in it.
func (d *Draft) addRunningStream(s checkup.DeployedStream) ([]workload.Object, error) {
	var exports []export
	for i, info := range append([]json.RawMessage{s.Info}, s.Consumers...) {
		var e export
		decoder := json.NewDecoder(bytes.NewReader(info))
		decoder.UseNumber()
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		delete(e.Config, "metadata") // a test does not use it
		switch {
		case e.Config["sealed"] == true:
			return nil, errors.New("a sealed stream cannot be created")
		case i > 0 && e.Config["durable_name"] == nil:
			d.note(LeftOut, "the consumers of %s that are not durable", s.Name)
		default:
			exports = append(exports, e)
		}
	}
	text := marshalExports(exports)
	name := path.Join("streams", url.PathEscape(s.Account), url.PathEscape(s.Name)+".json")
	objects, err := experiment.ParseObjects(name, text)
	f := objectFile{Account: s.Account, objects: objects}
	if err != nil || d.hasAnyObject(f) {
		return nil, cmp.Or(err, errors.New("an earlier source has it"))
	}
	for _, c := range d.sites[1:] {
		if c.any(func(x *server) bool { return x.name == s.Node }) {
			f.Cluster = c.name
		}
	}
	f.File = d.rel(d.support.write(name, string(text)))
	d.objects = append(d.objects, f)
	return objects, nil
}

// marshalExports returns indented JSON in which the wildcard > is not escaped, as it is in the server's
// replies.
func marshalExports(exports []export) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	_ = e.Encode(exports) // cannot fail: the values were decoded from JSON
	return b.Bytes()
}
