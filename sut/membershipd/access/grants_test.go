package access_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

func roleWith(grants string) []byte {
	return []byte(`{"schema":1,"name":"app","streams":[{"name":"S","access":"consume"}]` + grants + `}`)
}

func TestGrantsOfApplications(t *testing.T) {
	plain, _ := access.ParseRole("app", roleWith(""))
	for grant, valid := range map[string]bool{
		`"object_stores":[{"name":"o","access":"write"}]`:  true,
		`"object_stores":[{"name":"o","access":"manage"}]`: false,
		`"object_stores":[{"name":"*","access":"read"}]`:   false,

		`"consumers":["S/c","S/*"]`: true, `"consumers":["T/c"]`: false, `"consumers":["S"]`: false,
		`"consumers":["S/>"]`: false, `"consumers":["S/"]`: false, `"services":["a","*"]`: true,
		`"services":["a.>"]`: false, `"discover":true`: true, `"list_streams":true`: true,
	} {
		r, err := access.ParseRole("app", roleWith(","+grant))
		if errors.Is(err, access.ErrInvalid) == valid || r.Narrows(plain) || !plain.Narrows(r) {
			t.Errorf("%s: %v, narrows: %t", grant, err, r.Narrows(plain))
		}
	}
}

func TestLosingAnObjectStoreEndsItsConsumers(t *testing.T) {
	x := access.NewIndex()
	x.Apply(access.Record{Bucket: access.Roles, Key: "app", Revision: 1,
		Value: roleWith(`,"object_stores":[{"name":"o","access":"read"}]`)})
	effects := x.Apply(access.Record{Bucket: access.Roles, Key: "app", Revision: 2, Value: roleWith("")})
	if !slices.Equal(effects[0].Streams, []string{"OBJ_o"}) {
		t.Errorf("the effects are %+v", effects)
	}
}
