package seam

import (
	"reflect"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

func TestServerDecodesAnEncodedState(t *testing.T) {
	held := seqset.Union(seqset.Range(3, 200), seqset.Range(900, 900))
	for _, sources := range []map[string]server.StreamSourceState{nil, {"A": {Seq: 7, Ident: "x"}, "B": {Seq: 300}}} {
		want := &server.StreamReplicatedState{Msgs: 1, Bytes: 2, FirstSeq: 3, LastSeq: 1000, Failed: 4, Sources: sources}
		got, err := server.DecodeStreamState(encodeState(want, held))
		if err != nil {
			t.Fatal(err)
		}
		want.Deleted = got.Deleted
		if !reflect.DeepEqual(got, want) || !slices.Equal(seqset.Held(got), held) {
			t.Errorf("got %+v with %v", got, seqset.Held(got))
		}
	}
}
