//go:build long

package main

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/sut/cluster/program"
)

const jobExperiment = `
cluster: {server: membershipd}
load: [{do: publish, to: CHAOS, clients: 3}]
faults:
  - {fault: kill, target: leader of CHAOS, for: 2s}
  - {fault: isolate, target: leader of CHAOS, for: 8s}
`

// startJob starts a container that has chaos, Go and the engine's socket. It keeps running between commands.
const startJob = `
socket=${DOCKER_HOST#unix://}
eval "$(go env | grep -E '^GO(ROOT|CACHE|MODCACHE)=')"
docker run -d --name $JOB --network $NETWORK --hostname custom --cap-drop ALL --tmpfs /tmp \
	--user $(id -u) --group-add $(stat -Lc %g "$socket") -v "$socket:/var/run/docker.sock" \
	-v "$PWD:/job" -w /job -e HOME=/job -v "$CHAOS:/chaos:ro" -v "$GOROOT:/go:ro" -e PATH=/go/bin \
	-v "$GOCACHE:/cache" -e GOCACHE=/cache -v "$GOMODCACHE:/modules:ro" -e GOMODCACHE=/modules -e GOPROXY=off \
	$IMAGE /pause`

// A ciJob is a container in which chaos runs.
type ciJob struct {
	t       *testing.T
	dir, id string
	env     []string
}

func newJob(t *testing.T, dir, network string) *ciJob {
	t.Helper()
	if e := anEngine(t); e.network != "unix" || runtime.GOOS != "linux" {
		t.Skip("needs Linux and the socket of an engine")
	}
	pause, err := program.Pause(t.Context(), program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	engine, err := docker.New(t.Context(), docker.Options{Pause: pause})
	if err != nil {
		t.Fatal(err)
	}
	if onHost, _ := engine.HostPath(dir); onHost != dir {
		t.Skip("the test itself runs in a container of the engine")
	}
	image, err := engine.PauseImage(t.Context())
	err = errors.Join(err, engine.Close(), os.WriteFile(filepath.Join(dir, "chaos.yaml"), []byte(jobExperiment), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	j := &ciJob{t: t, dir: dir,
		env: append(os.Environ(), "JOB=job-"+rand.Text(), "NETWORK="+network, "IMAGE="+image, "CHAOS="+binary(t))}
	t.Cleanup(func() { j.sh(0, `docker rm -f $JOB; "$CHAOS" sweep`) })
	j.id = j.sh(0, startJob)
	return j
}

// sh runs a script on the host, and returns its output on one line.
func (j *ciJob) sh(code int, script string, says ...string) string {
	j.t.Helper()
	r := executeWithin(j.t, runBound, j.dir, "sh", j.env, "-ec", script)
	if r.code != code {
		j.t.Fatalf("%s: exit %d, want %d:\n%s%s", script, r.code, code, r.out, r.err)
	}
	oneLine := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for _, want := range says {
		if !strings.Contains(oneLine(r.out+r.err), want) {
			j.t.Errorf("%s does not say %q:\n%s%s", script, want, r.out, r.err)
		}
	}
	return oneLine(r.out)
}

// list completes a docker command so that it lists what the job has made.
func (j *ciJob) list(command string) string {
	return j.sh(0, "docker "+command+" -q --filter label=io.unibus.owner.container="+j.id)
}

func (j *ciJob) leftovers() string {
	return j.list("ps -a") + j.list("network ls") + j.list("volume ls")
}

// begin starts a run, and returns when a daemon runs.
func (j *ciJob) begin() {
	j.sh(0, "docker exec -d $JOB /chaos run chaos.yaml --backend docker")
	eventually(j.t, runBound, "a daemon runs", func() bool { return j.list("ps -f label=io.unibus.role=daemon") != "" })
}

func TestInAContainerWithTheSocket(t *testing.T) {
	const run = "docker exec $JOB /chaos run chaos.yaml --backend docker"
	dir := t.TempDir() // the jobs share their builds
	t.Run("passes", func(t *testing.T) {
		j := newJob(t, dir, "bridge")
		j.sh(0, "docker exec $JOB /chaos doctor", "ok Docker engine", "NO chaos runs in a container")
		if j.sh(0, run); j.leftovers() != "" {
			t.Errorf("the run has left %s", j.leftovers())
		}
	})
	t.Run("interrupted", func(t *testing.T) {
		j := newJob(t, dir, "bridge")
		j.begin()
		if ids := j.list("ps -f publish=1-65535"); ids != "" {
			t.Errorf("%s publish ports", ids)
		}
		j.sh(0, `kill -INT $(docker top $JOB -o pid,comm | awk '$2 == "chaos" {print $1}')`)
		eventually(t, runBound, "nothing is left", func() bool { return j.leftovers() == "" })
	})
	t.Run("killed", func(t *testing.T) {
		j := newJob(t, dir, "bridge")
		j.begin()
		if j.sh(0, `"$CHAOS" sweep`); j.leftovers() == "" {
			t.Error("a sweep has removed the cluster of a living job")
		}
		if j.sh(0, `docker kill $JOB; docker wait $JOB; "$CHAOS" sweep; docker start $JOB`); j.leftovers() != "" {
			t.Errorf("the sweep has left %s", j.leftovers())
		}
	})
	t.Run("without a network", func(t *testing.T) {
		j := newJob(t, dir, "none")
		j.sh(0, "docker exec $JOB /chaos doctor", "NO Docker engine: cannot reach the engine's containers")
		if j.sh(exitUsage, run, "cannot reach the engine's containers", "run chaos on"); j.leftovers() != "" {
			t.Errorf("the probe has left %s", j.leftovers())
		}
	})
}
