package checkup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/release"
)

// This file builds a finding's proof: a shell command that writes an experiment file and runs it
// with 'chaos run'. The experiment starts a new cluster with the user's release and the offending
// setting, and injects the fault that the finding warns of. For a stream with one replica, for
// example, it kills the leader and wipes its disk.

// oldestRunnable is the oldest nats-server release that the harness can start.
const oldestRunnable = "v2.9.0"

// demoExperiment holds the parts of an experiment that are specific to a finding. In them, STREAM
// stands for the name of the experiment's stream.
type demoExperiment struct {
	jetstream string // contents of the servers' jetstream configuration block
	stream    string // extra stream settings in YAML, with a leading comma
	fault     string // the fault, in YAML
}

// Faults for proof experiments. outage must be followed by a target. It lasts longer than the 25 s
// of unavailability that an experiment allows by default.
const (
	powerFailure = "fault: power-failure, target: all, keep: 0"
	outage       = "fault: kill, for: 30s, target: "
)

// demoExperiments maps a check ID to the function that builds its experiment from an affected
// stream and that stream's server.
var demoExperiments = map[string]func(*stream, node) demoExperiment{
	"one-replica": func(*stream, node) demoExperiment {
		return demoExperiment{fault: "fault: kill-and-wipe, target: leader of STREAM"}
	},
	"one-zone": func(*stream, node) demoExperiment { return demoExperiment{fault: outage + "majority of STREAM"} },
	"even-replicas": func(st *stream, _ node) demoExperiment {
		if st.Config.Replicas == 2 {
			return demoExperiment{fault: outage + "follower of STREAM"}
		}
		return demoExperiment{fault: outage + "leader and a follower of STREAM"}
	},
	"sync-interval": func(_ *stream, n node) demoExperiment {
		const defaultSyncInterval = 2 * time.Minute
		if n.JS == nil || n.JS.Config.Sync <= 0 || n.JS.Config.Sync == defaultSyncInterval {
			return demoExperiment{fault: powerFailure}
		}
		return demoExperiment{jetstream: fmt.Sprintf("sync_interval: %q", n.JS.Config.Sync), fault: powerFailure}
	},
	"async-persist": func(*stream, node) demoExperiment {
		return demoExperiment{jetstream: "sync_interval: always", stream: ", persist_mode: async", fault: powerFailure}
	},
	"storage-full": func(*stream, node) demoExperiment {
		return demoExperiment{fault: "fault: disk-full, for: 40s, target: all, restart: true"}
	},
}

// demoCommand returns a command that demonstrates f on a new cluster, or "" if there is none. The command
// is self-contained and needs no access to the checked cluster.
func (s *snapshot) demoCommand(f Finding) string {
	build := demoExperiments[f.ID]
	if build == nil {
		return ""
	}
	st := s.affectedStream(f)
	if st == nil {
		return ""
	}
	n := s.leaderOrAnyNode(st)
	// The version comes from the server and ends up in a shell command, so it must be validated.
	if !semver.IsValid("v"+n.Version) || !release.AtLeast(n.Version, oldestRunnable) {
		return ""
	}
	parts := build(st, n)
	nodes := max(st.Config.Replicas, 3)
	if n.Cluster.Name == "" {
		nodes = 1
	}
	var commands []string
	file := "proof-" + f.ID
	cluster := fmt.Sprintf("server: v%s, size: %d", n.Version, nodes)
	if parts.jetstream != "" {
		commands = append(commands, fmt.Sprintf("echo 'jetstream {%s}' > %s.conf", parts.jetstream, file))
		cluster += ", config: " + file + ".conf"
	}
	experiment := fmt.Sprintf(`printf '%%s\n' 'cluster: {%s}' 'streams: [{name: STREAM, replicas: %d%s}]' `+
		`'load: [{do: publish, to: STREAM}]' 'faults: [{%s}]'`, cluster, st.Config.Replicas, parts.stream, parts.fault)
	experiment = strings.ReplaceAll(experiment, "STREAM", "COPY_"+unsafeNameChars.ReplaceAllString(st.Config.Name, "_"))
	commands = append(commands, experiment+" > "+file+".yaml", "chaos run "+file+".yaml")
	return strings.Join(commands, " && ")
}

var unsafeNameChars = regexp.MustCompile(`[^\w-]`)

// affectedStream returns the first stream that f names, or nil if the first asset is a consumer. A
// finding without assets concerns servers, so any file stream will do.
func (s *snapshot) affectedStream(f Finding) *stream {
	first := cmp.Or(f.Assets...) // the zero Asset if there is none
	i := slices.IndexFunc(s.Streams, func(st stream) bool {
		return st.asset() == first || len(f.Assets) == 0 && st.Config.Storage == "file"
	})
	if i < 0 {
		return nil
	}
	return &s.Streams[i]
}

// leaderOrAnyNode returns the stream leader, or the first server if the leader did not respond.
func (s *snapshot) leaderOrAnyNode(st *stream) node {
	return s.Nodes[max(0, slices.IndexFunc(s.Nodes, func(n node) bool { return isLeader(st.Group, n.Name) }))]
}
