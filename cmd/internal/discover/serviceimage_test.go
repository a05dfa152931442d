package discover_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
	"golang.org/x/tools/txtar"

	"github.com/unibus/unibus/cmd/internal/discover"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
)

// fakeDocker holds images by name. Every build fails.
type fakeDocker map[string]fakeImage

type fakeImage struct {
	runner.Image
	files map[string]string
}

func (d fakeDocker) Inspect(_ context.Context, name string) (runner.Image, error) {
	image, ok := d[name]
	if !ok {
		return runner.Image{}, fs.ErrNotExist
	}
	image.ID = name
	return image.Image, nil
}

func (fakeDocker) Build(context.Context, *types.Project, types.BuildConfig) (runner.Image, error) {
	return runner.Image{}, errors.New("the build failed")
}

func (d fakeDocker) ReadFile(_ context.Context, imageID, name string, _ int64) ([]byte, error) {
	content, ok := d[imageID].files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return []byte(content), nil
}

// initWith runs init in the current folder, after adding the files of a txtar archive. It returns the report's notes.
func initWith(t *testing.T, docker discover.Docker, files string) string {
	t.Helper()
	if err := os.CopyFS(".", must(txtar.FS(txtar.Parse([]byte(files))))); err != nil {
		t.Fatal(err)
	}
	d := must(discover.New("chaos.yaml", docker))
	if err := d.AddPath(t.Context(), "."); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(must(d.Write()).Notes)
}

// wantPayload checks that the experiment's servers have "max_payload: 100", which marks the right configuration.
func wantPayload(t *testing.T, notes string) {
	t.Helper()
	f, err := experiment.Read("chaos.yaml")
	if err != nil {
		t.Fatalf("%v\ninit says: %s", err, notes)
	}
	if got := fmt.Sprint(f.Settings.Settings["max_payload"]); got != "100" {
		t.Errorf("max_payload is %s, want 100; init says: %s", got, notes)
	}
}

// wantRefusal checks that init gives the reason, and that a run refuses the experiment until the user has written the
// configuration of the server bus.
func wantRefusal(t *testing.T, notes, reason string) {
	t.Helper()
	if !strings.Contains(notes, "to do the configuration of bus is unknown") || !strings.Contains(notes, reason) {
		t.Errorf("want a to-do with %q; init says: %s", reason, notes)
	}
	if err := dryRun(t); err == nil || !strings.Contains(err.Error(), "chaos.bus.conf") {
		t.Errorf("the dry run ends with: %v", err)
	}
	if err := os.WriteFile("chaos.bus.conf", []byte("max_payload: 100\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantPayload(t, notes)
}

// busWith returns an archive with a Compose file whose only service has the given keys.
func busWith(keys string) string {
	return "-- compose.yaml --\nservices: {bus: {" + keys + "}}\nvolumes: {conf: {}}\n"
}

const officialEntrypoint = `#!/bin/sh
set -e

# this if will check if the first argument is a flag
if [ "$#" -eq 0 ] || [ "${1#-}" != "$1" ]; then
    set -- nats-server "$@"
fi

exec "$@"
`

var prebuiltImages = fakeDocker{
	"acme/bus": {
		runner.Image{Entrypoint: []string{"docker-entrypoint.sh"}, Command: []string{"nats-server", "-c", "a.conf"},
			WorkingDir: "/conf", Env: map[string]string{"PATH": "/bin", "LIMIT": "100"}},
		map[string]string{"/bin/docker-entrypoint.sh": officialEntrypoint, "/conf/a.conf": "include more/b.conf\n",
			"/conf/more/b.conf": "max_payload: $LIMIT\n", "/conf/other.conf": "max_payload: 200\n"},
	},
	"acme/nats-scripted": {
		runner.Image{Entrypoint: []string{"/docker-entrypoint.sh"}},
		map[string]string{"/docker-entrypoint.sh": "#!/bin/sh\nenvsubst </a.in >/a.conf\nexec nats-server -c /a.conf\n"},
	},
	"acme/wrapped": {runner.Image{Entrypoint: []string{"/init"}, Command: []string{"nats-server"}}, nil},
	"acme/empty":   {runner.Image{Command: []string{"/nats-server", "-c", "/nats-server.conf"}}, nil},
}

func TestConfigurationThatTheServerReads(t *testing.T) {
	const (
		right = "-- c/nats-server.conf --\nmax_payload: 100\n"
		stock = "image: 'nats:2.14.3', volumes: ['./c:/c'], "
	)
	for name, files := range map[string]string{
		"prebuilt image": busWith("image: acme/bus"),
		"mount over the image": busWith("image: acme/bus, command: -c other.conf, volumes: ['./a:/conf/other.conf']") +
			"-- a --\nmax_payload: 100\n",
		"working directory": busWith(stock+"working_dir: /c") + right,
		"init process":      busWith(stock+"entrypoint: tini -g -- nats-server -c /c/nats-server.conf") + right,
		"waiting script": busWith(stock+"entrypoint: [sh, -c, 'until nc -z nats-server 1 >/dev/null; do sleep 1; done; "+
			"exec nats-server -c /c/nats-server.conf']") + right,
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			wantPayload(t, initWith(t, prebuiltImages, files))
		})
	}
}

func TestUnknownConfigurationStopsTheRun(t *testing.T) {
	const alpine = "image: 'nats:2.14.3-alpine', "
	built := busWith("build: .") + "-- Dockerfile --\n"
	for name, tc := range map[string]struct{ files, reason string }{
		"failed build":          {built + "FROM scratch\nCMD [\"/nats-server\"]\n", "the build failed"},
		"derived from a server": {built + "FROM acme/bus\n", "the build failed"},
		"missing base":          {built + "ARG TAG=2.14.3\nFROM nats:$TAG\nRUN true\n", "docker pull nats:2.14.3"},
		"missing stage":         {built + "FROM python AS a\nFROM nats\n", "docker pull python"},
		"missing image":         {busWith("image: acme/nats"), "docker pull acme/nats"},
		"installed server":      {built + "FROM alpine\nRUN apk add nats-server\nCMD /start.sh\n", "docker pull alpine"},
		"image with the port":   {busWith("image: acme/queue, ports: ['4222:4222']"), "docker pull acme/queue"},
		"missing file":          {busWith("image: acme/empty"), "neither in its image nor mounted"},
		"script in the image":   {busWith("image: acme/nats-scripted"), "starts with /docker-entrypoint.sh"},
		"wrapper in the image":  {busWith("image: acme/wrapped"), "starts with /init"},
		"wrapper":               {busWith(alpine + "entrypoint: /start.sh"), "starts with /start.sh"},
		"shell script": {busWith(alpine + "command: [sh, -c, 'echo debug: true >>/etc/nats/nats-server.conf; " +
			"nats-server -c /etc/nats/nats-server.conf']"), "its shell script"},
		"volume":                {busWith(alpine + "volumes: ['conf:/etc/nats']"), "is in a volume"},
		"volume over the image": {busWith("image: acme/bus, volumes: ['conf:/conf']"), "is in a volume"},
		"volume of a pod": {"-- bus.yaml --\nkind: Deployment\nmetadata: {name: bus}\nspec: {template: {spec: {" +
			"containers: [{" + alpine + "volumeMounts: [{name: conf, mountPath: /etc/nats}]}]}}}\n", "is in a volume"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			wantRefusal(t, initWith(t, prebuiltImages, tc.files), tc.reason)
		})
	}
}

func TestVolumeOfTheImageHoldsTheStore(t *testing.T) {
	images := fakeDocker{"acme/bus": {Image: runner.Image{Entrypoint: []string{"/nats-server"},
		Command: []string{"-js", "-sd", "/data"}, Volumes: []string{"data/"}, WorkingDir: "/srv"}}}
	for keys, want := range map[string]string{
		"":                        "",
		"command: -js -sd /other": "/other is not on a volume",
		"tmpfs: /data":            "/data is on a tmpfs",
	} {
		t.Chdir(t.TempDir())
		notes := initWith(t, images, busWith("image: acme/bus, "+keys))
		if warns := strings.Contains(notes, "does not outlive"); warns != (want != "") || !strings.Contains(notes, want) {
			t.Errorf("with %q, want the warning %q; init says: %s", keys, want, notes)
		}
	}
}

func TestClientIsRecognisedWithoutABuild(t *testing.T) {
	t.Chdir(t.TempDir())
	notes := initWith(t, fakeDocker{}, `-- compose.yaml --
services:
  nats-server: {image: "nats:2.14.3", command: -js}
  shop: {build: {context: ., dockerfile: Dockerfile.shop}}
  site: {build: {context: ., dockerfile: Dockerfile.site}}
-- Dockerfile.shop --
FROM python
ENV BUS=nats://nats-server:4222
CMD ["sh", "-c", "until nc -z nats-server 4222; do sleep 1; done; shop"]
-- Dockerfile.site --
FROM busybox
# COPY --from=build /out /srv
COPY index.html /srv/
-- index.html --
-- tool.py --
import nats
`)
	if !strings.Contains(notes, "the application: shop}") || strings.Contains(notes, "unknown") {
		t.Errorf("want only shop as the application; init says: %s", notes)
	}
}
