package discover

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Write writes the experiment file, validates it as a run would, and returns the report. Validation problems
// become to-do notes, not errors.
func (d *Draft) Write() (Report, error) {
	d.noteMissing()
	yours := d.sections()
	if d.support.err != nil {
		return Report{}, fmt.Errorf("write the files of the experiment: %w", d.support.err)
	}
	if err := d.create(yours); err != nil {
		return Report{}, fmt.Errorf("write the experiment: %w", err)
	}
	if err := d.check(); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			d.note(ToDo, "%s", line)
		}
	}
	if len(d.awaited) > 0 { // list these first: once the user edits the draft, 'chaos init' no longer replaces it
		again := Note{ToDo, "then run the same 'chaos init' again: it replaces this draft until you edit it"}
		d.notes = slices.Concat(d.awaited, []Note{again}, d.notes)
	}
	slices.SortStableFunc(d.notes, func(a, b Note) int {
		return slices.Index(outcomes, a.Outcome) - slices.Index(outcomes, b.Outcome)
	})
	wd, _ := os.Getwd() // without it the paths stay absolute
	r := Report{Notes: d.notes, Wrote: []string{relativeTo(wd, d.path)}, Ready: d.notes[len(d.notes)-1].Outcome != ToDo}
	if d.support.created {
		r.Wrote = append(r.Wrote, relativeTo(wd, d.support.dir))
	}
	return r, nil
}

// create writes the experiment file. It fails instead of overwriting an existing file.
func (d *Draft) create(yours experiment.Yours) error {
	var b bytes.Buffer
	if err := experiment.Template(&b, yours); err != nil {
		return err
	}
	text := b.Bytes()
	if d.provisional {
		text = withProvisionalMark(text, d.support.dir)
	}
	f, err := os.OpenFile(d.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	d.written = true
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// check returns the reasons why a run would reject the experiment. It skips a blocked draft, whose errors would
// only repeat the report.
func (d *Draft) check() error {
	if d.blocked {
		return nil
	}
	f, err := experiment.Read(d.path)
	if err != nil || d.application.Compose == nil || d.Check == nil {
		return err
	}
	return d.Check(f)
}

// noteMissing fills in defaults for the cluster and the release, and reports what no source provided.
func (d *Draft) noteMissing() {
	if len(d.sites) == 0 {
		d.note(NotFound, "a configuration of nats-server, a Compose file or manifests with one: "+
			"the test has %d nodes with the server's defaults", cluster.DefaultSize)
		d.sites = []*site{{servers: []*server{{}}}}
		d.sites[0].growTo(cluster.DefaultSize)
	}
	for _, s := range d.servers() {
		if s.release == "" {
			s.release = cmp.Or(d.Server, program.LatestServer)
			d.note(Guessed, "the server %s", s.release)
		}
	}
	if len(d.objects) == 0 {
		d.note(NotFound, "streams, consumers or buckets: --from takes a file or a cluster's URL")
	}
	if !d.hasApps() {
		d.note(NotFound, "an application: --app takes its command line")
	}
}

func (d *Draft) hasApps() bool {
	return d.App != "" || d.application.Compose != nil || len(d.application.Apps) > 0
}

// sections renders the YAML fragments for the experiment template.
func (d *Draft) sections() experiment.Yours {
	y := experiment.Yours{App: d.App, Cluster: encodeKey("cluster", d.clusterSection())}
	if d.App == "" && d.hasApps() {
		y.Apps, y.Unjudged = encode(d.application)+d.application.drafts, strings.Join(d.application.unchecked, ", ")
	}
	if d.App != "" {
		if policy := d.inheritPolicy("the application", d.restarts); policy != "" {
			y.Apps = encodeKey("app", app{Run: d.App, Restart: policy})
		}
	}
	if objects := d.objectsSection(); len(objects.Streams) > 0 {
		y.Objects = encode(objects)
	}
	loads := d.loads()
	if at := slices.IndexFunc(loads, func(l load) bool { return l.Do == "publish" }); at >= 0 {
		y.Load, y.Stream = encodeKey("load", loads), loads[at].To
	} else if len(loads) > 0 {
		y.Load = encodeKey("load", append(loads, load{"publish", "CHAOS", 3, 10}))
	}
	var files []string
	// In 'env_file' later files take precedence, which is the reverse of the order in used.
	for _, file := range slices.Backward(d.secrets.used) {
		files = append(files, d.rel(file))
	}
	if d.secrets.newEnvFile != "" {
		files = append(files, d.rel(d.support.writeSecret("secrets.env", d.secrets.newEnvFile)))
	}
	if len(files) > 0 {
		y.Cluster = encodeKey("env_file", files) + "\n\n" + y.Cluster
	}
	if d.support.ignored != "" {
		d.note(Found, "secrets that the test needs: their copies in %s are hidden from git and other users", d.support.dir)
	}
	return y
}

// encodeKey returns the YAML for "key: value".
func encodeKey[T any](key string, value T) string { return encode(map[string]T{key: value}) }

func encode(value any) string {
	var b strings.Builder
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	_ = e.Encode(value) // these types always encode
	return strings.TrimSuffix(b.String(), "\n")
}
