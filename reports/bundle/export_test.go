package bundle

import "github.com/unibus/unibus/reports"

// ReadHistoryLimit reads a record with another bound on its unpacked size.
func ReadHistoryLimit(dir string, limit int64) error {
	_, _, err := readHistory(dir, limit)
	return err
}

// DecodeEvidence decodes evidence.json.
func DecodeEvidence(b []byte) (ev reports.Evidence, err error) {
	err = decodeFile(EvidenceFile, reports.EvidenceFormat, b, &ev)
	return ev, err
}

// ParseManifest returns the error of parsing a manifest.
func ParseManifest(b []byte) error {
	_, err := parseManifest(b)
	return err
}
