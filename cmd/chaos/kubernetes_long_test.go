//go:build long

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/explore"
)

// fakeKubectl is a shell function that stands in for a cluster. It stores each created manifest in $CLUSTER under
// the object's name, and refuses a name that exists. The directory $CLUSTER/findings is the volume.
const fakeKubectl = `
kubectl() {
	case $1 in
	create)
		manifest=$(cat "$3")
		name=$(echo "$manifest" | sed -n 's/^  name: //p')
		(set -C; echo "$manifest" > "$CLUSTER/$name") ;;
	apply) cp "$3" "$CLUSTER/$(sed -n 's/^  name: //p' "$3")" ;;
	get | wait) test -f "$CLUSTER/${2#*/}" ;;
	delete) rm "$CLUSTER/${2#*/}" ;;
	cp) test -f "$CLUSTER/${2%%:*}" && cp -R "$CLUSTER${2#*:}" "$3" ;;
	*) return 2 ;;
	esac
}
`

// A searchJob has the fields of the Kubernetes Job that determine the command lines of its pods.
type searchJob struct {
	Spec struct {
		Completions int
		Template    struct {
			Spec struct {
				Containers []struct {
					Image string
					Args  []string
				}
			}
		}
	}
}

// TestKubernetesGuide runs the manual's commands against a fake kubectl, and the Job's pods as child processes.
func TestKubernetesGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("explores simulated clusters")
	}
	const image = "registry.example/chaos:1"
	dir, cluster := t.TempDir(), t.TempDir()
	const manifests = "scenarios/explore/kubernetes"
	if err := os.CopyFS(filepath.Join(dir, manifests), os.DirFS("../../"+manifests)); err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "CLUSTER="+cluster, "IMAGE="+image,
		"PATH="+filepath.Dir(binary(t))+string(os.PathListSeparator)+os.Getenv("PATH"))
	shell := func(script string) said {
		return executeWithin(t, runBound, dir, "sh", env, "-ec", fakeKubectl+script)
	}

	start := exploreGuideBlock(t, "job.yaml")
	started := shell("date() { echo 1800000000; }\n" + start + `echo "$SEED"`)
	if started.code != 0 {
		t.Fatalf("cannot start the search: %+v", started)
	}
	if r := shell("date() { echo 1800003600; }\n" + start); r.code != 0 {
		t.Errorf("cannot start a second search an hour later: %+v", r)
	}
	seed := strings.TrimSpace(started.out)
	manifest, err := os.ReadFile(filepath.Join(cluster, "chaos-explore-"+seed))
	if err != nil {
		t.Fatal(err)
	}
	var job searchJob
	if err := yaml.Unmarshal(manifest, &job); err != nil {
		t.Fatal(err)
	}
	container := job.Spec.Template.Spec.Containers[0]
	if container.Image != image {
		t.Errorf("the Job has the image %s, want %s", container.Image, image)
	}

	for i := range job.Spec.Completions {
		index := strconv.Itoa(i)
		inPod := strings.NewReplacer("$(JOB_COMPLETION_INDEX)", index, "=/findings/", "="+cluster+"/findings/")
		var args []string
		for _, arg := range container.Args {
			args = append(args, inPod.Replace(arg))
		}
		// A shard may find a failure or be inconclusive. It must not be refused.
		podEnv := append(os.Environ(), "JOB_COMPLETION_INDEX="+index)
		if r := executeWithin(t, runBound, dir, binary(t), podEnv, append(args, "--runs=1")...); r.code == exitUsage {
			t.Fatalf("chaos %s: %+v", strings.Join(args, " "), r)
		}
	}

	merged := shell("SEED=" + seed + "\n" + exploreGuideBlock(t, "reader.yaml"))
	whole, _, err := explore.ReadExploration(filepath.Join(dir, "findings-"+seed))
	if err != nil || whole.Runs < job.Spec.Completions || strconv.FormatUint(whole.Seed, 10) != seed {
		t.Errorf("merged %d runs with the seed %d, want %d with %s: %v\n%+v",
			whole.Runs, whole.Seed, job.Spec.Completions, seed, err, merged)
	}
}

// exploreGuideBlock returns the shell block of docs/explore.md that names the manifest.
func exploreGuideBlock(t *testing.T, manifest string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/explore.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], manifest) {
			return block[1]
		}
	}
	t.Fatalf("docs/explore.md has no commands for %s", manifest)
	return ""
}
