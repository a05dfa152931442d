package access

// Abandoned reports whether a push consumer delivers for a user who is deleted or may not log in, or to the inbox of a
// key that no user has. Of c, it uses only Owner and DeliverSubject.
func (x *Index) Abandoned(c Consumer) bool {
	recipient := c.recipient()
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.keys[recipient]
	if !ok {
		u, ok = x.users[recipient]
	}
	return recipient != "" && (!ok || !u.MayLogIn())
}
