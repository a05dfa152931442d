package backup

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
)

func TestReadBack(t *testing.T) {
	t.Parallel()
	damaged := errors.New("damaged")
	for _, c := range []struct{ write, check, want error }{
		{}, {check: damaged, want: damaged}, {write: syscall.ENOSPC, check: damaged, want: syscall.ENOSPC},
	} {
		f, err := os.CreateTemp(t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		w, read := writer{scratchFile{file: f}, manifest{SHA256: map[string]string{}}}, int64(0)
		err = w.addFrom("part", readBack(w.f, func(out io.Writer) (err error) {
			for i := 0; i < 1000 && err == nil; i++ {
				_, err = io.WriteString(out, "abc")
			}
			return errors.Join(err, c.write)
		}, func(in io.Reader) (err error) {
			read, err = io.Copy(io.Discard, in)
			return errors.Join(err, c.check)
		}))
		if err = errors.Join(err, f.Close()); !errors.Is(err, c.want) || read != 3000 {
			t.Errorf("read %d bytes, and got %v, want %v", read, err, c.want)
		}
	}
}
