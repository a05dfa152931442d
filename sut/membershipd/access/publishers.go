package access

// A push consumer publishes to its deliver subject for as long as it exists, even after its owner has lost the
// permission to publish there. So when permissions change, package users checks the existing push consumers again.
// This file tells it which streams to look at, and whether a consumer's owner may still have the consumer. The
// same question arises for a repeating schedule.

// MayDeliver reports whether the named user may have a push consumer on stream that delivers to subject. The user must
// be allowed to create consumers on the stream, and to publish to the subject. The denied result lists the subjects
// that the user may not read, and that the consumer therefore must not deliver.
func (x *Index) MayDeliver(name, stream, subject string) (may bool, denied []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	readable := x.readsOf(Users, name)
	if max(readable.level[stream], readable.level[AnyStream]) < levelRead { // levelRead allows creating consumers
		return false, nil
	}
	u := x.users[name]
	return userPermissions(u.User, x.roles[u.Role].permissions, x.memberships(name)).MayPublish(subject), readable.deny
}

// MaySchedule reports whether the named user may have a schedule that publishes to target, and copies from source
// unless that is "".
func (x *Index) MaySchedule(name, target, source string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.users[name]
	if !ok || !u.MayLogIn() {
		return false
	}
	r, ok := x.roles[u.Role]
	if !ok {
		return false
	}
	p := userPermissions(u.User, r.permissions, x.memberships(name))
	return p.MayPublish(target) && (source == "" || p.MaySubscribe(source))
}

// ConsumedBy lists the streams on which the users affected by effects may create consumers. It omits the access that
// administrators have to all streams, and may list a stream more than once. Each Effect names a user,
// role or room whose record has changed.
func (x *Index) ConsumedBy(effects []Effect) (streams []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	roles := map[string]bool{} // access to streams comes only from roles, so collect those of the affected users
	addUser := func(name string) {
		if u, ok := x.users[name]; ok {
			roles[u.Role] = true
		}
	}
	for _, e := range effects {
		roles[e.Role] = true
		addUser(e.User)
		for name := range x.members[e.Room] {
			addUser(name)
		}
	}
	for name := range roles {
		for stream, level := range x.readsOf(Roles, name).level {
			if level == levelRead && stream != AnyStream {
				streams = append(streams, stream)
			}
		}
	}
	return streams
}
