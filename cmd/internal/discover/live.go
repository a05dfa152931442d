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

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file lets 'chaos init' write an experiment that resembles a running cluster. It adds a snapshot of the cluster
// to the Draft, the experiment that is being written, and notes for the user what it found, guessed or left out.
//
// Other sources, such as a Compose file, come with configuration files. A running cluster has none, so they are
// generated in the support directory next to the experiment.

const runningCluster = "the running cluster"

// AddRunning adds the servers and streams of a running cluster. If an earlier source defined the servers, the
// running cluster supplies only their release, where that is unknown.
func (d *Draft) AddRunning(running checkup.Deployment) {
	if len(d.sites) > 0 { // a site is a cluster or standalone server that the draft has already
		d.note(LeftOut, "the %s of %s: an earlier source already defines the cluster", plural(len(running.Nodes), "node"),
			runningCluster)
		for _, s := range d.servers() {
			s.release = cmp.Or(s.release, d.runningRelease(running.Nodes[0]))
		}
	} else {
		d.addRunningServers(running)
	}
	for _, what := range running.Unknown {
		d.note(NotFound, "%s", what)
	}
	var all []workload.Object
	for _, s := range running.Streams {
		objects, err := d.addRunningStream(s)
		if all = append(all, objects...); err != nil {
			d.note(LeftOut, "the stream %s: %v", s.Name, err)
		}
	}
	if len(all) > 0 {
		d.note(Found, "%s: %s", runningCluster, describe(all))
	}
}

func (d *Draft) addRunningServers(running checkup.Deployment) {
	var servers []*server
	configs := map[string]string{} // paths by content
	for _, n := range running.Nodes {
		// Mark every node that is not a leaf as a gateway, so that adopt keeps all clusters and not only the largest.
		s := &server{name: n.Name, cluster: n.Cluster, domain: n.Domain, tags: n.Tags, isLeaf: n.Leaf, hasGateway: !n.Leaf}
		s.release = d.runningRelease(n)
		if content := runningConfig(n, running.Streams); content != "" {
			if configs[content] == "" {
				configs[content] = d.supportDir.write(fmt.Sprintf("nats-%d.conf", len(configs)+1), content)
			}
			s.config = configs[content]
		}
		servers = append(servers, s)
	}
	d.addSites(runningCluster+": ", groupSites(servers, sameCluster))
	if len(configs) == 0 {
		d.note(NotFound, "the servers' settings and other accounts: only a user of the system account sees them")
	} else {
		d.note(LeftOut, "all server settings except max_payload, sync_interval and the account names; to test them, set "+
			"'cluster.config' to your configuration file")
	}
}

// runningRelease returns the release to test for a node, or "" if its version cannot be parsed.
func (d *Draft) runningRelease(n checkup.DeployedNode) string {
	d.note(Found, "%s: nats-server %s", runningCluster, n.Version)
	// m[0] is the recognised part of the version, m[1] its major and minor number, and m[2] the rest.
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
	if n.MaxPayload == 0 { // only a user of the system account sees the settings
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
		decoder.UseNumber() // a float64 would round large values, such as a max_age in nanoseconds
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		delete(e.Config, "metadata") // a test does not use it
		switch {
		case e.Config["sealed"] == true:
			return nil, errors.New("a sealed stream cannot be created")
		case i > 0 && e.Config["durable_name"] == nil: // index 0 is the stream
			d.note(LeftOut, "the consumers of %s that are not durable", s.Name)
		default:
			exports = append(exports, e)
		}
	}
	text := marshalExports(exports)
	name := path.Join("streams", url.PathEscape(s.Account), url.PathEscape(s.Name)+".json")
	objects, err := experiment.ParseObjects(name, text)
	if err != nil {
		return nil, err
	}
	f := objectFile{Account: s.Account, objects: objects}
	if d.hasAnyObject(f) {
		return nil, errors.New("an earlier source already defines the stream or one of its consumers")
	}
	// Name the cluster of the stream's leader, unless that is the main site, d.sites[0], which is the default.
	for _, c := range d.sites[1:] {
		if c.any(func(x *server) bool { return x.name == s.Node }) {
			f.Cluster = c.name
		}
	}
	f.File = d.rel(d.supportDir.write(name, string(text)))
	d.objects = append(d.objects, f)
	return objects, nil
}

// marshalExports returns indented JSON. The server's replies escape the wildcard >, but this file is for people to
// read, so it does not.
func marshalExports(exports []export) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	_ = e.Encode(exports) // cannot fail: the values were decoded from JSON
	return b.Bytes()
}
