// Package bundle stores one run of one scenario in a folder, the bundle. It holds everything that is needed to check
// the run again, on another machine and without a cluster. A bundle is written in three stages:
//
//	[Create]          the history, snapshots and logs, while the scenario runs
//	[Bundle.Seal]     events.jsonl, evidence.json and MANIFEST; the evidence cannot change unnoticed after this
//	[Sealed.Finish]   proof.json, report.html and junit.xml
//
// A bundle may come from anyone, so reading one takes bounded memory and follows no links. [Open] and [ReadProof]
// return the current types for every earlier format.
package bundle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/internal/judge"
	"github.com/unibus/unibus/reports/render"
)

// Files of a bundle. Snapshots are JSON below snapshots/, the nodes' logs are below logs/.
const (
	HistoryFile  = "history.jsonl.zst"
	EventsFile   = "events.jsonl"
	EvidenceFile = "evidence.json"
	ManifestFile = "MANIFEST"
	ProofFile    = "proof.json"
	ReportFile   = "report.html"
	JUnitFile    = "junit.xml"

	snapshotDir = "snapshots"
	logDir      = "logs"
)

// ErrNotEmpty is wrapped by Create: it never writes over another bundle.
var ErrNotEmpty = errors.New("the folder is not empty")

// snapshotName keeps snapshot names portable and inside their folder.
var snapshotName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,120}$`)

// Bundle is the folder of a scenario's run while it is recorded.
type Bundle struct {
	dir    string
	file   *os.File
	zw     *zstd.Encoder
	rec    *history.Recorder
	sealed bool
	closed bool
}

// Create makes dir, which must be new or empty, and opens the record in it.
func Create(dir string) (*Bundle, error) {
	b := &Bundle{dir: dir}
	if err := b.create(); err != nil {
		return nil, fmt.Errorf("create bundle: %w", err)
	}
	return b, nil
}

func (b *Bundle) create() error {
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(b.dir)
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		return fmt.Errorf("%w: %s", ErrNotEmpty, b.dir)
	}
	for _, d := range []string{snapshotDir, logDir} {
		if err := os.Mkdir(filepath.Join(b.dir, d), 0o755); err != nil {
			return err
		}
	}
	return b.openRecord()
}

func (b *Bundle) openRecord() error {
	f, err := os.OpenFile(filepath.Join(b.dir, HistoryFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	// One core and the fastest level: compression must not take time from the cluster under test.
	zw, err := zstd.NewWriter(f, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return errors.Join(err, f.Close())
	}
	rec, err := history.NewRecorder(zw)
	if err != nil {
		return errors.Join(err, zw.Close(), f.Close())
	}
	b.file, b.zw, b.rec = f, zw, rec
	return nil
}

// Recorded returns the bundle in dir whose record is closed but not sealed, such as one that
// another machine has recorded.
func Recorded(dir string) *Bundle { return &Bundle{dir: dir, closed: true} }

// Dir is the bundle's folder.
func (b *Bundle) Dir() string { return b.dir }

// Recorder writes the bundle's record.
func (b *Bundle) Recorder() *history.Recorder { return b.rec }

// LogDir is the folder for the nodes' logs. Seal includes everything in it.
func (b *Bundle) LogDir() string { return filepath.Join(b.dir, logDir) }

// SaveSnapshot writes v as snapshots/NAME.json.
func (b *Bundle) SaveSnapshot(name string, v any) error {
	if b.sealed {
		return errors.New("save snapshot: the bundle is sealed")
	}
	if !snapshotName.MatchString(name) {
		return fmt.Errorf("save snapshot: %q is not a plain file name", name)
	}
	if err := disk.WriteJSON(filepath.Join(b.dir, snapshotDir, name+".json"), v); err != nil {
		return fmt.Errorf("save snapshot %s: %w", name, err)
	}
	return nil
}

// Seal ends the evidence: no file of it changes afterwards, whatever the verdict. A record that
// cannot be written or read back is reported in the evidence's errors; the rest of the evidence is
// kept.
func (b *Bundle) Seal(ev reports.Evidence) (*Sealed, error) {
	if b.sealed {
		return nil, errors.New("seal bundle: it is already sealed")
	}
	b.sealed = true
	s := &Sealed{dir: b.dir, Evidence: ev, History: &history.History{}}
	s.Evidence.Format, s.Evidence.Rules = reports.EvidenceFormat, judge.RulesRevision
	err := b.closeRecord()
	if err == nil {
		err = s.readBack()
	}
	if err != nil {
		s.Evidence.Errors = append(s.Evidence.Errors, "The record is damaged: "+err.Error())
	}
	if err := disk.WriteJSON(filepath.Join(b.dir, EvidenceFile), evidenceFileOf(s.Evidence)); err != nil {
		return nil, fmt.Errorf("seal bundle: %w", err)
	}
	if s.manifest, err = hashTree(b.dir); err == nil {
		err = s.manifest.write(b.dir)
	}
	if err != nil {
		return nil, fmt.Errorf("seal bundle: %w", err)
	}
	return s, nil
}

// closeRecord closes all three layers, whatever goes wrong in one of them.
func (b *Bundle) closeRecord() error {
	if b.closed {
		return nil
	}
	b.closed = true
	err := errors.Join(b.rec.Close(), b.zw.Close(), b.file.Sync(), b.file.Close())
	if err != nil {
		return fmt.Errorf("close the record: %w", err)
	}
	return nil
}

// readBack decodes the record from disk and writes events.jsonl. A scenario that did not run has
// neither.
func (s *Sealed) readBack() error {
	h, _, err := readHistory(s.dir, maxHistoryBytes)
	if err != nil {
		return err
	}
	if s.Evidence.NotRun != "" && h.Empty() {
		return os.Remove(filepath.Join(s.dir, HistoryFile))
	}
	s.History = h
	return disk.WriteFile(filepath.Join(s.dir, EventsFile), render.EventLines(h))
}

// Abort closes the record of a bundle that will not be sealed. The folder stays.
func (b *Bundle) Abort() error {
	if b.sealed {
		return nil
	}
	b.sealed = true
	return b.closeRecord()
}
