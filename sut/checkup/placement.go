package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// oneReplica finds what is lost with one disk. Streams in memory and mirrors are left out: their
// messages exist elsewhere, or are meant to be lost.
func oneReplica(s *snapshot) []Finding {
	var streams, consumers Finding
	for i := range s.Streams {
		st := &s.Streams[i]
		if st.Config.Replicas == 1 && st.Config.Storage == "file" && st.Mirror == nil {
			where := ""
			if st.Group != nil && st.Group.Leader != "" {
				where = " on " + shortName(st.Group.Leader)
			}
			messages := count(int(st.State.Msgs), "message", "messages")
			streams.list(s.label(st)+where+": "+messages+", "+size(st.State.Bytes), st.asset())
			streams.Fix = cmp.Or(streams.Fix, st.toThreeReplicas())
		}
		for _, c := range st.Consumers {
			if c.Config.Durable != "" && c.Config.Replicas == 1 && st.Config.Replicas > 1 {
				s.listConsumer(&consumers, st, c.Name)
			}
		}
	}
	streams.Problem = count(len(streams.Assets), "stream has", "streams have") +
		" one replica: if its disk fails, the messages are gone"
	consumers.Problem = count(len(consumers.Assets), "consumer has", "consumers have") +
		" one replica: if its server fails, it stops"
	return proven(streams, consumers)
}

// toThreeReplicas says how to give a stream three replicas.
func (st *stream) toThreeReplicas() string {
	edit := "`nats stream edit " + quoted(st.Config.Name) + " --replicas 3`"
	if st.Group == nil || st.Group.Name == "" || st.Group.Name == st.Group.Leader { // a single leaf names itself
		return "run three servers as a cluster, then: " + edit
	}
	return edit
}

// listConsumer adds a consumer that should have as many replicas as its stream.
func (s *snapshot) listConsumer(f *Finding, st *stream, name string) {
	about := st.asset()
	about.Consumer = name
	f.list(name+" of "+s.label(st), about)
	f.Fix = cmp.Or(f.Fix,
		fmt.Sprintf("`nats consumer edit %s %s --replicas %d`", quoted(st.Config.Name), quoted(name), st.Config.Replicas))
}

func evenReplicas(s *snapshot) []Finding {
	even := map[int]*Finding{
		2: {Severity: Warning, Problem: "Streams or consumers have two replicas: they stop if either server fails"},
		4: {Severity: Note, Problem: "Streams or consumers have four replicas: they survive one failure, as three do"},
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if f := even[st.Config.Replicas]; f != nil {
			f.list(s.label(st), st.asset())
			f.Fix = cmp.Or(f.Fix, st.toThreeReplicas())
			continue
		}
		for _, c := range st.Consumers {
			if f := even[c.Config.Replicas]; f != nil {
				s.listConsumer(f, st, c.Name)
			}
		}
	}
	return proven(*even[2], *even[4])
}

// zoneKeys are how operators call a failure domain in server tags, the most telling first.
var zoneKeys = []string{"az", "zone", "availability-zone", "availability_zone", "dc", "datacenter", "site", "rack"}

// zone returns the tag that names the server's failure domain, or "".
func (v *varz) zone() string {
	keys := zoneKeys
	if unique := strings.TrimRight(v.JetStream.Config.UniqueTag, ":=-_"); unique != "" {
		keys = append([]string{unique}, keys...)
	}
	for _, key := range keys {
		for _, tag := range v.Tags {
			short := tag[strings.LastIndex(tag, "/")+1:] // topology.kubernetes.io/zone=a
			value, ok := strings.CutPrefix(short, key[strings.LastIndex(key, "/")+1:])
			if ok && strings.IndexAny(value, ":=-_0123456789") == 0 {
				return tag
			}
		}
	}
	return ""
}

// oneZone finds streams that lose their quorum with one zone.
func oneZone(s *snapshot) []Finding {
	zones := map[string]string{}
	for _, n := range s.Nodes {
		zones[n.Name] = n.zone()
	}
	var f Finding
	for i := range s.Streams {
		st := &s.Streams[i]
		if st.Config.Replicas < 2 {
			continue
		}
		zone, replicas := st.largestZone(zones)
		if slices.ContainsFunc(st.Copies, func(c replica) bool { return zones[c.Node] == "" }) {
			s.skip("zones", "server_tags such as az:a on every server")
		}
		if replicas > 1 && 2*replicas >= st.Config.Replicas {
			f.list(fmt.Sprintf("%s has %d of %d replicas in %s", s.label(st), replicas, st.Config.Replicas, zone), st.asset())
			f.Fix = cmp.Or(f.Fix, "run servers in three zones, and set unique_tag in their jetstream blocks; then move "+
				"one replica at a time: `nats stream cluster peer-remove "+quoted(st.Config.Name)+" SERVER`")
		}
	}
	return proven(f)
}

// largestZone returns the zone with most of the stream's replicas. zones is by server.
func (st *stream) largestZone(zones map[string]string) (largest string, replicas int) {
	in := map[string]int{}
	for _, c := range st.Copies {
		zone := zones[c.Node]
		if in[zone]++; zone != "" && in[zone] > replicas {
			largest, replicas = zone, in[zone]
		}
	}
	return largest, replicas
}
