package backup

import "testing"

func TestStoredFactsOpen(t *testing.T) {
	b := sure(Open(t.Context(), "testdata/f3fc52bb/backup.tar"))
	defer b.Close() //nolint:errcheck // only read
	if f := b.Streams[0].facts; f.Redelivered["worker"] != 1 {
		t.Errorf("%+v", f)
	}
}
