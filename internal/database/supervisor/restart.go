//go:build linux

package supervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
)

// Every epoch restarts the primary, and while a standby is being replaced, no other member can take over. A configuration that
// only the next start rejects would then stop the database. Changes of ALTER SYSTEM are reverted in that case, because only a
// start can test them, and only a running server can undo them. Edited files are checked in advance instead, and never reverted.

// Copies of postgresql.auto.conf in the supervisor's directory.
const (
	workingConf  = autoConf + ".working"  // the last one with which PostgreSQL started
	rejectedConf = autoConf + ".rejected" // the last one that was reverted
)

// readAutoConf returns the settings of ALTER SYSTEM. A missing file has none.
func (s *supervisor) readAutoConf() ([]byte, error) {
	content, err := os.ReadFile(s.inData(autoConf))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

// saveWorkingConf stores the settings of ALTER SYSTEM with which the server was started, once it has accepted them.
func (m *member) saveWorkingConf() error {
	if m.server.accepted || m.serverStatus(m.server.pid) == "" {
		return nil
	}
	m.server.accepted, m.onTrial, m.harmless = true, nil, nil
	if old, err := os.ReadFile(m.inDir(workingConf)); err == nil && bytes.Equal(old, m.server.autoConf) {
		return nil
	}
	return disk.Replace(m.inDir(workingConf), m.server.autoConf)
}

// revertAlterSystem restores the last working settings of ALTER SYSTEM if the server has exited before it accepted the current ones.
// It does nothing if the cause may be a deployment, a full disk or other data. If the next start fails too, it undoes that.
func (m *member) revertAlterSystem() error {
	if tried := m.onTrial; tried != nil && m.server.status.ExitStatus() == 1 {
		m.onTrial, m.harmless = nil, tried
		logger.Print("the ALTER SYSTEM changes were not the cause, so they are in effect again")
		if err := disk.Replace(m.inData(autoConf), tried); err != nil {
			return err
		}
		return os.Remove(m.inDir(rejectedConf))
	}
	if m.harmless != nil && bytes.Equal(m.harmless, m.server.autoConf) {
		return nil
	}
	if m.server.accepted || m.server.status.ExitStatus() != 1 || m.Updating || m.r.DiskFull || m.Phase == fsm.GroupAdopting {
		return nil
	}
	working, err := os.ReadFile(m.inDir(workingConf))
	if errors.Is(err, fs.ErrNotExist) || err == nil && bytes.Equal(working, m.server.autoConf) {
		return nil
	} else if err != nil {
		return err
	}
	if err := disk.Replace(m.inDir(rejectedConf), m.server.autoConf); err != nil {
		return err
	}
	m.onTrial = m.server.autoConf
	logger.Print(m.revertedMessage())
	return disk.Replace(m.inData(autoConf), working)
}

func (s *supervisor) revertedMessage() string {
	return fmt.Sprintf("PostgreSQL failed to start, so the ALTER SYSTEM changes since its previous start were reverted: review %s, and then delete it", s.inDir(rejectedConf))
}

// checkConfig records why the primary's configuration files would prevent its next start. A check that fails to run changes nothing.
func (m *member) checkConfig(ctx context.Context) {
	if time.Since(m.server.configCheckedAt) < queryTimeout {
		return
	}
	m.server.configCheckedAt = time.Now()
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	// A rule that has a type only causes a warning. The error itself is left out, because it can quote a password.
	rule, err := m.queryUntil(ctx, "select 1 from pg_hba_file_rules where error is not null and type is null")
	if err != nil {
		return
	}
	const effect = "PostgreSQL could not restart, and no standby is replaced until this is fixed: "
	out, err := m.children.run(ctx, slices.Concat([]string{m.program("postgres"), "-C", "port"}, m.args)...)
	switch {
	case rule[0] != "":
		m.server.invalidConfig = effect + "pg_hba.conf has an invalid rule; see the view pg_hba_file_rules"
	case err == nil:
		m.server.invalidConfig = ""
	case ctx.Err() == nil && out != "":
		m.server.invalidConfig = effect + "a configuration file has an invalid setting; see the view pg_file_settings"
	}
}
