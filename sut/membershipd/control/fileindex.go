package control

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// Index builds the index that a node would have if the cluster contained the file's records. Use [access.Index.Login]
// on the result to find out what a user may do, without a cluster.
func (f File) Index() (_ *access.Index, err error) {
	x, revision := access.NewIndex(), uint64(0)
	add := func(b access.Bucket, key string, record interface{ Check() error }) {
		value, e := json.Marshal(record)
		err = errors.Join(err, e, record.Check())
		revision++
		x.Apply(access.Record{Bucket: b, Key: key, Revision: revision, Value: value})
	}
	for name, r := range f.Roles {
		add(access.Roles, name, r.role(name))
	}
	for name, u := range f.Users {
		add(access.Users, name, access.User{Schema: access.Schema, Name: name, Key: u.Key, Role: u.Role,
			Disabled: u.Disabled, Expires: u.Expires})
	}
	for name, r := range f.Rooms {
		add(access.Rooms, name, access.Room{Schema: access.Schema, Name: name, Owner: r.Owner, Subjects: r.Subjects})
		for user, level := range r.Members {
			add(access.Members, access.MemberKey(name, user),
				access.Member{Schema: access.Schema, Room: name, User: user, Level: level})
		}
	}
	if q := x.Quarantined(); err == nil && len(q) > 0 {
		err = fmt.Errorf("a node would refuse %v", q[0])
	}
	return x, err
}
