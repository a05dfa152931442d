package store_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// metadata are the files directly in a directory, by name.
type metadata map[string][]byte

func metadataIn(t *testing.T, dir string) metadata {
	all := metadata{}
	for path, b := range contents(t, dir) {
		if filepath.Dir(path) == dir {
			all[filepath.Base(path)] = b
		}
	}
	return all
}

func (m metadata) write(t *testing.T, dir string) {
	must(t, os.MkdirAll(dir, 0o700))
	for name, b := range m {
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
}

// A crashPoint is how far a change of metadata has come.
type crashPoint struct {
	suffix         string
	staged, placed string // names of files with the new content
}

func (p crashPoint) files(old, next metadata) metadata {
	all := maps.Clone(old)
	for name, b := range next {
		if strings.Contains(p.placed, name) {
			all[name] = b
		} else if strings.Contains(p.staged, name) && !bytes.Equal(b, old[name]) {
			all[name+p.suffix] = b
		}
	}
	return all
}

// serverCrashes are those of nats-server 2.15.4.
var serverCrashes = []crashPoint{
	{".new", "meta.key", ""},
	{".new", "meta.key meta.inf", ""},
	{".new", "meta.key meta.inf", "meta.sum"},
	{".new", "meta.inf", "meta.sum meta.key"},
}

// convertCrashes are those of Convert, and of the FinishRepairs after it. A power failure can undo any of the renames.
func convertCrashes() (all []crashPoint) {
	for _, suffix := range []string{".staged", ".new"} {
		for _, staged := range []string{"meta.inf", "meta.inf meta.sum", "meta.inf meta.sum o.dat"} {
			all = append(all, crashPoint{suffix, staged, ""})
		}
		for _, placed := range []string{"", "meta.inf", "meta.sum", "o.dat", "meta.inf meta.sum", "meta.inf o.dat",
			"meta.sum o.dat", "meta.inf meta.sum o.dat", "meta.sum o.dat meta.key"} {
			all = append(all, crashPoint{suffix, "meta.inf meta.sum o.dat meta.key", placed})
		}
	}
	return all
}

const (
	streamPlace   = "jetstream/$G/streams/" + damageStream
	consumerPlace = streamPlace + "/obs/C"
	logPlace      = "jetstream/$SYS/_js_/" + damageStream
)

// finished makes a store of nothing but these files, and returns them as FinishRepairs leaves them.
func finished(t *testing.T, k store.Keys, place string, files metadata) metadata {
	root := t.TempDir()
	files.write(t, filepath.Join(root, place))
	must(t, k.FinishRepairs(root))
	return metadataIn(t, filepath.Join(root, place))
}

func (m metadata) equal(other metadata) bool { return maps.EqualFunc(m, other, bytes.Equal) }
func (m metadata) String() string            { return fmt.Sprint(slices.Sorted(maps.Keys(m))) }

func edited(t *testing.T, k store.Keys, root string) string {
	s := serve(t, cloned(t, root), k)
	st, err := s.js.UpdateStream(bg(t), jetstream.StreamConfig{Name: damageStream, Subjects: []string{secretSubject},
		MaxBytes: 2 * smallBlocks})
	must(t, err)
	_, err = st.UpdateConsumer(bg(t), jetstream.ConsumerConfig{Durable: "C", FilterSubject: secretSubject, MaxDeliver: 9})
	must(t, err)
	s.stop(syscall.SIGTERM)
	return s.dir
}

// After any crash the metadata are all old or all new, whoever has staged them.
func TestStagedMetadata(t *testing.T) {
	t.Parallel()
	plain, _ := secretStore(t, store.Keys{}, jetstream.NoCompression)
	metadataIn(t, filepath.Join(plain, streamPlace)).write(t, filepath.Join(plain, logPlace))
	converted := func(k store.Keys, from string) string {
		root := cloned(t, from)
		must(t, k.Convert(t.Context(), root, quietly))
		return root
	}
	encrypted := converted(chacha, plain)
	for name, c := range map[string]struct {
		from, to string
		keys     store.Keys
		converts bool
	}{
		"create":           {to: plain},
		"create encrypted": {to: encrypted, keys: chacha},
		"edit":             {from: plain, to: edited(t, store.Keys{}, plain)},
		"edit encrypted":   {from: encrypted, to: edited(t, chacha, encrypted), keys: chacha},
		"encrypt":          {plain, encrypted, chacha, true},
		"other cipher":     {encrypted, converted(aes, encrypted), aes, true},
	} {
		for kind, place := range map[string]string{"stream": streamPlace, "consumer": consumerPlace, "log": logPlace} {
			t.Run(name+" "+kind, func(t *testing.T) {
				old, next := metadata{}, metadataIn(t, filepath.Join(c.to, place))
				if c.from != "" {
					old = metadataIn(t, filepath.Join(c.from, place))
				}
				if c.converts {
					checkConvertCrashes(t, c.keys, place, old, next)
				}
				checkServerCrashes(t, c.keys, place, old, next)
			})
		}
	}
}

func checkConvertCrashes(t *testing.T, k store.Keys, place string, old, next metadata) {
	for _, p := range convertCrashes() {
		for _, k := range []store.Keys{k, {}} {
			if got := finished(t, k, place, p.files(old, next)); !got.equal(old) && !got.equal(next) {
				t.Errorf("%+v, key %q: %s are a mixture", p, k.Key, got)
			}
		}
	}
}

func checkServerCrashes(t *testing.T, k store.Keys, place string, old, next metadata) {
	for _, p := range serverCrashes {
		files, want := p.files(old, next), old
		if p.placed != "" {
			want = crashPoint{placed: "meta.inf meta.sum meta.key"}.files(old, next)
		}
		root := t.TempDir()
		files.write(t, filepath.Join(root, place))
		if place == streamPlace && len(want) > 0 {
			must(t, openWith(t, k, root).Err) // a reader sees no damage
		}
		if got := finished(t, k, place, files); !got.equal(want) {
			t.Errorf("%+v: %s are not the committed files", p, got)
		}
		files["meta.sum.new"], files["o.dat.new"] = []byte("stale"), []byte("stale")
		if got := finished(t, k, place, files); !got.equal(want) {
			t.Errorf("%+v after an abandoned conversion: %s are not the committed files", p, got)
		}
	}
}

// A server before 2.15.4 knows nothing of staged files.
func TestStagedEditIsServed(t *testing.T) {
	t.Parallel()
	root, want := secretStore(t, aes, jetstream.NoCompression)
	next := edited(t, aes, root)
	for _, place := range []string{streamPlace, consumerPlace} {
		dir := filepath.Join(root, place)
		serverCrashes[2].files(metadataIn(t, dir), metadataIn(t, filepath.Join(next, place))).write(t, dir)
	}
	wantWhole(t, aes, root, want)
	must(t, store.Keys{}.FinishRepairs(root))
	if got := openWith(t, aes, root).Config.MaxBytes; got != 2*smallBlocks {
		t.Errorf("max_bytes is %d", got)
	}
	wantServed(t, aes, root, want)
}

// A server before 2.15.4 has crashed between the two files of a consumer's edit.
func TestConfirmConsumers(t *testing.T) {
	t.Parallel()
	root, want := secretStore(t, aes, jetstream.NoCompression)
	confirms := func(want ...string) {
		t.Helper()
		if got, err := openWith(t, aes, root).ConfirmConsumers(); err != nil || !slices.Equal(got, want) {
			t.Errorf("it confirms %q, want %q: %v", got, want, err)
		}
	}
	meta := inStream(root, "obs/C/meta.inf")
	must(t, os.Rename(inStream(edited(t, aes, root), "obs/C/meta.inf"), meta))
	flip(t, meta, 50, 1)
	confirms()
	flip(t, meta, 50, 1)
	confirms("C")
	confirms()
	wantServed(t, aes, root, want)
}
