package discover_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"

	"github.com/unibus/unibus/cmd/internal/discover"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
)

// secret is in every password of the test data.
const secret = "s3cret"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// expected is the head of an archive in testdata.
type expected struct {
	App    string         // the flag
	Drafts []string       // parts of the experiment's comments
	Says   []string       // parts of the report
	Omits  []string       // what the report must not have
	Writes map[string]any // keys of the experiment
	Copies []string       // the new files that have a secret
	Todo   bool
	Broken bool // the sources are, so that no experiment can run with them
}

// TestFolders reads each archive as it is, and as Windows saves it.
func TestFolders(t *testing.T) {
	for _, file := range must(filepath.Glob("testdata/*.txtar")) {
		for _, system := range []string{"unix", "windows"} {
			archive := must(txtar.ParseFile(file))
			for i, f := range archive.Files {
				if system == "windows" {
					archive.Files[i].Data = []byte("\ufeff" + strings.ReplaceAll(string(f.Data), "\n", "\r\n"))
				}
			}
			t.Run(filepath.Base(file)+"/"+system, func(t *testing.T) {
				d := newDraft(t)
				if err := os.CopyFS(".", must(txtar.FS(archive))); err != nil {
					t.Fatal(err)
				}
				var head expected
				_ = yaml.Unmarshal(archive.Comment, &head) // compare reports it
				d.App = head.App
				if err := d.AddPath(t.Context(), "."); err != nil {
					t.Fatal(err)
				}
				compare(t, d, string(archive.Comment))
			})
		}
	}
}

func newDraft(t *testing.T) *discover.Draft {
	t.Chdir(t.TempDir())
	d := must(discover.New("chaos.yaml", fakeDocker{}))
	d.Server = "v2.14.3"
	d.Releases = func() ([]string, error) { return []string{"v2.10.1", "v2.10.29", "v2.11.0"}, nil }
	return d
}

// draftOf returns the draft for a folder, which is given as a txtar archive.
func draftOf(t *testing.T, files string) *discover.Draft {
	t.Helper()
	d := newDraft(t)
	if err := os.CopyFS(".", must(txtar.FS(txtar.Parse([]byte(files))))); err != nil {
		t.Fatal(err)
	}
	if err := d.AddPath(t.Context(), "."); err != nil {
		t.Fatal(err)
	}
	return d
}

func compare(t *testing.T, d *discover.Draft, expectation string) {
	t.Helper()
	report := must(d.Write())
	var want expected
	var got map[string]any
	if err := errors.Join(yaml.Unmarshal([]byte(expectation), &want),
		yaml.Unmarshal(must(os.ReadFile("chaos.yaml")), &got)); err != nil {
		t.Fatal(err)
	}
	text := report.Text("")
	if err := dryRun(t); (err != nil) != want.Broken {
		t.Errorf("the dry run ends with: %v", err)
	}
	if report.Ready == want.Todo || strings.Contains(text, secret) {
		t.Errorf("wrong report:\n%s", text)
	}
	for _, part := range want.Says {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Errorf("the report lacks %q:\n%s", part, text)
		}
	}
	for _, part := range want.Omits {
		if strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Errorf("the report has %q:\n%s", part, text)
		}
	}
	for _, part := range want.Drafts {
		if file := string(must(os.ReadFile("chaos.yaml"))); !strings.Contains(file, part) {
			t.Errorf("the experiment lacks %q:\n%s", part, file)
		}
	}
	for key, value := range want.Writes {
		if !reflect.DeepEqual(got[key], value) {
			t.Errorf("%s is\n%v, want\n%v", key, got[key], value)
		}
	}
	if copies := copiesOfSecrets(t, report.Wrote); !slices.Equal(copies, want.Copies) {
		t.Errorf("secrets are in %q, want %q", copies, want.Copies)
	}
}

// dryRun leaves out one step of 'chaos run --dry-run': it builds no other release to check the configuration.
func dryRun(t *testing.T) error {
	f, err := experiment.Read("chaos.yaml")
	if err == nil {
		_, err = runner.RunPlan(t.Context(), &runner.Options{Backend: "auto", DryRun: true}, io.Discard, f.Plan())
	}
	return err
}

func copiesOfSecrets(t *testing.T, roots []string) (files []string) {
	ignored, _ := os.ReadFile("chaos.d/.gitignore")
	for _, root := range roots {
		_ = filepath.Walk(root, func(path string, info fs.FileInfo, _ error) error {
			if info.Mode().IsRegular() && strings.Contains(string(must(os.ReadFile(path))), secret) {
				files = append(files, path)
				if info.Mode().Perm() != 0o600 || !strings.Contains(string(ignored), strings.TrimPrefix(path, root)) {
					t.Errorf("%s is not hidden from git and other users", path)
				}
			}
			return nil
		})
	}
	return files
}

func TestSecretThatLooksLikeAFlagIsHidden(t *testing.T) {
	for _, flags := range []string{"--user u --pass -s3cret", "-auth --s3cret", "--user u --pass -s3cret=="} {
		d := newDraft(t)
		compose := "services: {nats: {image: nats, command: " + flags + " --connect_retries 3}}"
		if err := d.AddText(t.Context(), strings.NewReader(compose)); err != nil {
			t.Fatal(err)
		}
		compare(t, d, "{copies: [chaos.d/secrets.env], drafts: [--connect_retries]}")
	}
}

func TestValueThatLooksLikeASecretFlagRevealsNoSecret(t *testing.T) {
	for _, flags := range []string{
		"--user -token-svc --pass s3cret", "--user -pass --pass s3cret", "--user -key --pass=s3cret",
		"-n -key --auth -s3cret", "--user u --pass -key-s3cret -js",
	} {
		d := newDraft(t)
		compose := "services: {nats: {image: nats, command: " + flags + " --connect_retries 3}}"
		if err := d.AddText(t.Context(), strings.NewReader(compose)); err != nil {
			t.Fatal(err)
		}
		compare(t, d, "{copies: [chaos.d/secrets.env], drafts: [--connect_retries]}")
		if file := string(must(os.ReadFile("chaos.yaml"))); strings.Contains(strings.ToLower(file), "s3cret") {
			t.Errorf("%s: the experiment reveals the secret:\n%s", flags, file)
		}
	}
}

func TestSourceWithoutUseIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "has no servers or streams",
		"services: {db: {image: postgres}}": "a service that runs nats-server",
		"{kind: HelmRelease, metadata: {name: nats}}":       "a Flux HelmRelease",
		`{"name": "A", "subjects": ["a.>"], "replicas": 3}`: `did you mean "num_replicas"?`,
		strings.Repeat(" ", 4<<20+1):                        "limit of 4 MiB",
	} {
		err := newDraft(t).AddText(t.Context(), strings.NewReader(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %s", text, err, want)
		}
	}
}

func TestValuesThatMultiplyAreRefused(t *testing.T) {
	grow := func(line string, times int) string { return strings.Repeat(line+"\n", times) }
	const nats = "-- compose.yaml --\nservices:\n  nats: {image: nats}\n"
	env := grow("A=x${A}$A", 23)
	for files, want := range map[string]string{
		nats + "-- .env --\n" + env:                                                   ".env: its variables",
		nats + "-- .env --\n" + grow("export A=\"\nB=$A\nC=$A\"", 21):                 ".env: its variables",
		nats + "  a: {env_file: a.env}\n-- a.env --\n" + env:                          "a.env: its variables",
		nats + "include: [d/a.yml]\n-- d/a.yml --\n-- d/.env --\n" + env:              "d/.env: its variables",
		nats + "x-a: $A$A$A$A$A$A$A$A$A\n-- .env --\nA=" + strings.Repeat("x", 1<<19): "compose.yaml: its variables",
		nats + "  a: {build: .}\n-- Dockerfile --\n" + grow("#", 3<<20):               "Dockerfile: larger",

		nats + "include: [d/a.yml]\n-- d/a.yml --\ninclude: [b.yml]\n-- d/b.yml --\n" + grow("#", 3<<20): "d/b.yml: larger",
	} {
		d := newDraft(t)
		if err := os.CopyFS(".", must(txtar.FS(txtar.Parse([]byte(files))))); err != nil {
			t.Fatal(err)
		}
		if err := d.AddPath(t.Context(), "."); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.120q: got %v, want %s", files, err, want)
		}
	}
}

func TestStoreThatEndsWithItsContainer(t *testing.T) {
	for service, volatile := range map[string]bool{
		"command: -js -sd /data, tmpfs: ['/data:size=1g']":                                 true,
		"command: -js -sd /data/a, volumes: ['vol:/data', {type: tmpfs, target: /data/a}]": true,
		"command: -js -sd /data, volumes: ['ram:/data']":                                   true,
		"command: -js":                                                        true,
		"command: -js, volumes: ['vol:/data']":                                true,
		"command: -c /c, configs: [c], volumes: ['vol:/dat']":                 true,
		"command: -c /c, configs: [c], volumes: ['vol:/data/jetstream']":      false,
		"command: -js --store_dir=/data, volumes: ['./d:/data'], tmpfs: /tmp": false,
		"command: -js, volumes: ['vol:/tmp']":                                 false,
		"command: -D":                                                         false,
	} {
		d := newDraft(t)
		if err := d.AddText(t.Context(), strings.NewReader("services: {nats: {image: nats, "+service+"}}\n"+
			"volumes: {vol: {}, ram: {driver_opts: {type: tmpfs}}}\nconfigs: {c: {content: 'jetstream {store: /data}'}}"),
		); err != nil {
			t.Fatal(err)
		}
		report := must(d.Write())
		for _, said := range []string{fmt.Sprint(report.Notes), fmt.Sprint(must(experiment.Read("chaos.yaml")).LeftOut)} {
			if strings.Contains(said, "does not outlive its container") != volatile {
				t.Errorf("%s: %s", service, said)
			}
		}
	}
}
