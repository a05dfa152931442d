package bundle

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
)

// A bundle may come from anyone. These bound the memory that reading its record takes, beside
// history.MaxRecords. Real records have 1 to 50 MB.
const (
	maxHistoryBytes = 512 << 20 // unpacked
	maxZstdWindow   = 32 << 20  // memory of the decoder
)

// decodeFile decodes one of the bundle's JSON files strictly, after a look at its format.
func decodeFile(name, format string, b []byte, into any) error {
	var head struct {
		Format string `json:"format"`
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return fmt.Errorf("%w: %s: %w", reports.ErrTampered, name, err)
	}
	if !canReadFormat(head.Format, format) {
		return fmt.Errorf("%w: %s is %q, this version reads %q; run the scenario again, or use the version that "+
			"wrote it",
			reports.ErrFormat, name, head.Format, format)
	}
	if err := history.DecodeJSON(b, into); err != nil {
		return fmt.Errorf("%w: %s: %w", reports.ErrTampered, name, err)
	}
	return nil
}

// readEvidence decodes evidence.json and returns its digest too.
func readEvidence(dir string) (ev reports.Evidence, digest string, err error) {
	b, err := disk.ReadSmall(dir, EvidenceFile)
	if err != nil {
		return ev, "", err
	}
	s := sha256.Sum256(b)
	var f evidenceFile
	err = decodeFile(EvidenceFile, reports.EvidenceFormat, b, &f)
	return f.current(), hex.EncodeToString(s[:]), err
}

// ReadProof decodes proof.json and believes it. Use package verify for a bundle that you did not write.
func ReadProof(dir string) (reports.Proof, error) {
	f, err := readProofFile(dir)
	return f.current(), err
}

// ReadEvidence decodes evidence.json without comparing its digest.
func ReadEvidence(dir string) (reports.Evidence, error) {
	ev, _, err := readEvidence(dir)
	return ev, err
}

func readProofFile(dir string) (proofFile, error) {
	var f proofFile
	b, err := disk.ReadSmall(dir, ProofFile)
	if err == nil {
		err = decodeFile(ProofFile, reports.ProofFormat, b, &f)
	}
	if err != nil {
		return proofFile{}, err
	}
	return f, nil
}

func decodeProof(b []byte) (reports.Proof, error) {
	var p reports.Proof
	if err := decodeFile(ProofFile, reports.ProofFormat, b, &p); err != nil {
		return reports.Proof{}, err
	}
	return p, nil
}

// ReadHistory decodes a bundle's record without comparing its digest.
func ReadHistory(dir string) (*history.History, error) {
	h, _, err := readHistory(dir, maxHistoryBytes)
	return h, err
}

// readHistory decodes the record and returns the digest of the file as it was read.
func readHistory(dir string, limit int64) (h *history.History, digest string, err error) {
	f, err := disk.OpenIn(dir, HistoryFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("%w: %s is missing", reports.ErrIncomplete, HistoryFile)
	}
	if err != nil {
		return nil, "", fmt.Errorf("read history: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	sum := sha256.New()
	in := io.TeeReader(f, sum)
	zr, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
	if err != nil {
		return nil, "", fmt.Errorf("%w: unpack history: %w", reports.ErrTampered, err)
	}
	defer zr.Close()
	h, err = history.Read(&boundedReader{r: zr, left: limit})
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", reports.ErrTampered, err)
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return nil, "", fmt.Errorf("read history: %w", err)
	}
	return h, hex.EncodeToString(sum.Sum(nil)), nil
}

// boundedReader fails with ErrTooLarge once it has read too much. An io.LimitedReader would end the
// record as if it were complete.
type boundedReader struct {
	r    io.Reader
	left int64
}

func (b *boundedReader) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if b.left -= int64(n); b.left < 0 {
		return 0, fmt.Errorf("%w: its record unpacks to more than is accepted", reports.ErrTooLarge)
	}
	return n, err
}
