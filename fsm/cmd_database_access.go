package fsm

// The commands that add a session with a database to the audit log.
type (
	// DatabaseShell records the start of a database's interactive client.
	DatabaseShell ContainerAccess
	// DatabaseDump records the start of a dump.
	DatabaseDump ContainerAccess
	// DatabaseImport records an attempt to import a dump.
	DatabaseImport ContainerAccess
)

// Kind implements Body.
func (DatabaseShell) Kind() Kind { return "database.shell" }

// Kind implements Body.
func (DatabaseDump) Kind() Kind { return "database.dump" }

// Kind implements Body.
func (DatabaseImport) Kind() Kind { return "database.import" }

func init() {
	registerAt(Level9, true, applyNothing[DatabaseShell], func(b DatabaseShell) string { return ContainerAccess(b).object() })
	registerAt(Level9, true, applyNothing[DatabaseDump], func(b DatabaseDump) string { return ContainerAccess(b).object() })
	registerAt(Level9, true, applyNothing[DatabaseImport], func(b DatabaseImport) string { return ContainerAccess(b).object() })
}
