package tap

import (
	"bufio"
	"bytes"
	"testing"
)

func FuzzFramesPassUnchanged(f *testing.F) {
	for _, seed := range []string{"PUB a 2\r\n\r\n\r\nPING\r\n", "hpub a r 12 13\r\nNATS/1.0\r\n\r\nx\r\n", "PUB a -1\r\n",
		"HMSG a 1 9 2\r\n", "MSG 1\r\n", "PUB\r\n", "PUB a 999999999\r\n", "HPUB a -2 -1\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var out []byte
		for r, next := bufio.NewReader(bytes.NewReader(in)), new(frame); next.read(r) == nil; {
			out = append(out, next.raw...)
		}
		if !bytes.HasPrefix(in, out) {
			t.Errorf("%q became %q", in, out)
		}
	})
}
