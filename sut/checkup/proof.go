package checkup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/internal/release"
)

// oldestRunnable is the first release that the harness can start.
const oldestRunnable = "v2.9.0"

// trial is an experiment for 'chaos run' that fails because of a finding. Its parts are YAML, in
// which STREAM stands for the copy of the stream.
type trial struct {
	jetstream string // settings of the servers
	stream    string // settings of the stream, beside its replicas
	fault     string
}

// Faults of trials. An outage is longer than the 25 s that an experiment allows by default.
const (
	powerFailure = "fault: power-failure, target: all, keep: 0"
	outage       = "fault: kill, for: 30s, target: "
)

// trials has, by check, the trial for a stream and its server.
var trials = map[string]func(*stream, node) trial{
	"one-replica": func(*stream, node) trial { return trial{fault: "fault: kill-and-wipe, target: leader of STREAM"} },
	"one-zone":    func(*stream, node) trial { return trial{fault: outage + "majority of STREAM"} },
	"even-replicas": func(st *stream, _ node) trial {
		if st.Config.Replicas == 2 {
			return trial{fault: outage + "follower of STREAM"}
		}
		return trial{fault: outage + "leader and a follower of STREAM"}
	},
	"sync-interval": func(_ *stream, n node) trial {
		if n.JS == nil || n.JS.Config.Sync <= 0 || n.JS.Config.Sync == 2*time.Minute { // the default
			return trial{fault: powerFailure}
		}
		return trial{jetstream: fmt.Sprintf("sync_interval: %q", n.JS.Config.Sync), fault: powerFailure}
	},
	"async-persist": func(*stream, node) trial {
		return trial{jetstream: "sync_interval: always", stream: ", persist_mode: async", fault: powerFailure}
	},
	"storage-full": func(*stream, node) trial {
		return trial{fault: "fault: disk-full, for: 40s, target: all, restart: true"}
	},
}

// proof returns a command that shows a finding on a copy, or "". The copy has the cluster's release
// and the settings that the finding is about, so the command needs no access to the cluster.
func (s *snapshot) proof(f Finding) string {
	design := trials[f.ID]
	if design == nil {
		return ""
	}
	st := s.affected(f)
	if st == nil {
		return ""
	}
	n := s.hostOf(st)
	if !semver.IsValid("v"+n.Version) || !release.AtLeast(n.Version, oldestRunnable) { // it goes into a command
		return ""
	}
	t, nodes := design(st, n), max(st.Config.Replicas, 3)
	if n.Cluster.Name == "" {
		nodes = 1
	}
	var commands []string
	file, cluster := "proof-"+f.ID, fmt.Sprintf("server: v%s, size: %d", n.Version, nodes)
	if t.jetstream != "" {
		commands = append(commands, fmt.Sprintf("echo 'jetstream {%s}' > %s.conf", t.jetstream, file))
		cluster += ", config: " + file + ".conf"
	}
	experiment := fmt.Sprintf(`printf '%%s\n' 'cluster: {%s}' 'streams: [{name: STREAM, replicas: %d%s}]' `+
		`'load: [{do: publish, to: STREAM}]' 'faults: [{%s}]'`, cluster, st.Config.Replicas, t.stream, t.fault)
	experiment = strings.ReplaceAll(experiment, "STREAM", "COPY_"+notInName.ReplaceAllString(st.Config.Name, "_"))
	commands = append(commands, experiment+" > "+file+".yaml", "chaos run "+file+".yaml")
	return strings.Join(commands, " && ")
}

var notInName = regexp.MustCompile(`[^\w-]`)

// affected returns a stream that the finding is about, or nil for one about a consumer. A finding
// about servers affects any stream on disk.
func (s *snapshot) affected(f Finding) *stream {
	first := cmp.Or(f.Assets...)
	i := slices.IndexFunc(s.Streams, func(st stream) bool {
		return st.asset() == first || len(f.Assets) == 0 && st.Config.Storage == "file"
	})
	if i < 0 {
		return nil
	}
	return &s.Streams[i]
}

// hostOf returns the stream's leader or, if that did not answer, another server.
func (s *snapshot) hostOf(st *stream) node {
	return s.Nodes[max(0, slices.IndexFunc(s.Nodes, func(n node) bool { return leads(st.Group, n.Name) }))]
}
