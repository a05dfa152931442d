package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file checks whether streams and consumers have enough replicas, in enough zones, to survive a failure. Each
// check reads a snapshot of what the cluster reported, and returns findings for the user, with a line of evidence for
// each affected stream or consumer.

// oneReplica finds file streams with one replica, and durable consumers with one replica on a
// replicated stream. Memory streams are not meant to last and a mirror's messages exist elsewhere,
// so neither is reported.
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
			streams.addEvidence(s.label(st)+where+": "+messages+", "+size(st.State.Bytes), st.asset())
			streams.Fix = cmp.Or(streams.Fix, st.scaleUpAdvice())
		}
		for _, c := range st.Consumers {
			if c.Config.Durable != "" && c.Config.Replicas == 1 && st.Config.Replicas > 1 {
				s.addUnderReplicatedConsumer(&consumers, st, c.Name)
			}
		}
	}
	streams.Problem = count(len(streams.Assets), "stream has", "streams have") +
		" only one replica: a disk failure loses all messages"
	consumers.Problem = count(len(consumers.Assets), "consumer has", "consumers have") +
		" only one replica: a server failure stops delivery"
	return withEvidence(streams, consumers)
}

// scaleUpAdvice returns advice on how to give the stream three replicas.
func (st *stream) scaleUpAdvice() string {
	edit := "`nats stream edit " + quoted(st.Config.Name) + " --replicas 3`"
	// A standalone leaf node reports a cluster that is named after itself.
	if st.Group == nil || st.Group.Name == "" || st.Group.Name == st.Group.Leader {
		return "run three servers as a cluster, then: " + edit
	}
	return edit
}

// addUnderReplicatedConsumer adds to f a consumer that should have as many replicas as its stream.
func (s *snapshot) addUnderReplicatedConsumer(f *Finding, st *stream, name string) {
	asset := st.asset()
	asset.Consumer = name
	f.addEvidence(name+" of "+s.label(st), asset)
	f.Fix = cmp.Or(f.Fix,
		fmt.Sprintf("`nats consumer edit %s %s --replicas %d`", quoted(st.Config.Name), quoted(name), st.Config.Replicas))
}

// evenReplicas finds streams and consumers with two or four replicas, which tolerate no more
// failures than one or three.
func evenReplicas(s *snapshot) []Finding {
	byReplicas := map[int]*Finding{
		2: {Severity: Warning, Problem: "Streams or consumers have two replicas: they stop if either server fails"},
		4: {Severity: Note,
			Problem: "Streams or consumers have four replicas: they survive only one server failure, the same as with three"},
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if f := byReplicas[st.Config.Replicas]; f != nil {
			f.addEvidence(s.label(st), st.asset())
			f.Fix = cmp.Or(f.Fix, st.scaleUpAdvice())
			continue
		}
		for _, c := range st.Consumers {
			if f := byReplicas[c.Config.Replicas]; f != nil {
				s.addUnderReplicatedConsumer(f, st, c.Name)
			}
		}
	}
	return withEvidence(*byReplicas[2], *byReplicas[4])
}

// zoneKeys lists the server tag keys that commonly name a failure domain, in order of preference.
var zoneKeys = []string{"az", "zone", "availability-zone", "availability_zone", "dc", "datacenter", "site", "rack"}

// zone returns the tag that names the server's failure domain, such as "az:a" or "rack1", or "" if
// there is none. The key in the server's unique_tag setting takes precedence over zoneKeys.
func (v *varz) zone() string {
	keys := zoneKeys
	if unique := strings.TrimRight(v.JetStream.Config.UniqueTag, ":=-_"); unique != "" {
		keys = append([]string{unique}, keys...)
	}
	for _, key := range keys {
		for _, tag := range v.Tags {
			unqualified := tag[strings.LastIndex(tag, "/")+1:] // as in topology.kubernetes.io/zone=a
			value, ok := strings.CutPrefix(unqualified, key[strings.LastIndex(key, "/")+1:])
			// A separator or digit must follow the key, so that "az" does not match "azure".
			if ok && strings.IndexAny(value, ":=-_0123456789") == 0 {
				return tag
			}
		}
	}
	return ""
}

// oneZone finds streams that lose their quorum if one zone fails, because it holds several replicas
// and at least half of them.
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
		if slices.ContainsFunc(st.ReportedReplicas, func(c replica) bool { return zones[c.Node] == "" }) {
			// Tell the user that this check is incomplete, and what it needs. The zones that are known are still
			// checked.
			s.recordSkipped("zones", "server_tags such as az:a on every server")
		}
		if replicas > 1 && 2*replicas >= st.Config.Replicas {
			f.addEvidence(fmt.Sprintf("%s has %d of its %d replicas in %s", s.label(st), replicas, st.Config.Replicas, zone),
				st.asset())
			f.Fix = cmp.Or(f.Fix, "run servers in three zones, and set unique_tag in their jetstream blocks; then move "+
				"one replica at a time: `nats stream cluster peer-remove "+quoted(st.Config.Name)+" SERVER`")
		}
	}
	return withEvidence(f)
}

// largestZone returns the zone that holds the most replicas of the stream, and their number. zones
// maps server names to zones.
func (st *stream) largestZone(zones map[string]string) (largest string, replicas int) {
	replicasIn := map[string]int{}
	for _, c := range st.ReportedReplicas {
		zone := zones[c.Node]
		if replicasIn[zone]++; zone != "" && replicasIn[zone] > replicas {
			largest, replicas = zone, replicasIn[zone]
		}
	}
	return largest, replicas
}
