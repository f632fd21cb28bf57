package fsm

// MirrorForget records that the PostgreSQL mirror is no longer used, so that history is no longer retained for it.
type MirrorForget struct{}

// Kind implements Body.
func (MirrorForget) Kind() Kind { return "mirror.forget" }

func init() {
	register(true, applyMirrorForget, func(MirrorForget) string { return "" })
}

func applyMirrorForget(t *tx, _ Command, _ MirrorForget) (any, error) {
	m := t.state().Mirror()
	if m == nil {
		return nil, notFound("mirror", "postgres")
	}
	if err := t.txn.Delete(tableMirror, m); err != nil {
		panic(err) // run converts the panic into the same error result on every node
	}
	t.view.fresh.put(tableMirror, m, true)
	return nil, nil
}
