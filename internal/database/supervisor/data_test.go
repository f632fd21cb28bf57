//go:build linux

package supervisor

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestOnlyACopyOfAMemberIsReleased(t *testing.T) {
	const member, own = "pg_replslot/kontiki_member_m1", "pg_replslot/own"
	for name, c := range map[string]struct {
		slot, conf string
		want       []string
	}{
		"a member":                     {member, "#primary_conninfo = 'host=a'\nprimary_conninfo = ''\n", []string{"recovery.signal"}},
		"another standby":              {own, "", []string{own, "standby.signal"}},
		"a member that follows others": {member, "primary_conninfo = 'host=a'\n", []string{"standby.signal"}},
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, c.slot), 0o700); err != nil {
			t.Fatal(err)
		}
		for file, content := range map[string]string{"standby.signal": "", "postgresql.conf": c.conf} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := ReleaseCopy(dir)
		got := slices.DeleteFunc([]string{c.slot, "standby.signal", "recovery.signal"}, func(name string) bool { return !exists(filepath.Join(dir, name)) })
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
	if err := ReleaseCopy(filepath.Join(t.TempDir(), "missing")); err != nil {
		t.Errorf("without a data directory: %v", err)
	}
}

func TestAFailedInitializationDoesNotDeleteImportedFiles(t *testing.T) {
	const initdbDirs = "base global pg_commit_ts pg_dynshmem pg_logical pg_multixact pg_notify pg_replslot pg_serial pg_snapshots pg_stat pg_stat_tmp " +
		"pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact"
	for file, ours := range map[string]bool{
		"base/1/PG_VERSION": true, "PG_VERSION": true, "postgresql.auto.conf": true, "postmaster.pid": true, "pg_hba.conf": true, "global/1262": true,
		"pgdata/PG_VERSION": false, "pg_data/PG_VERSION": false, "15/main/PG_VERSION": false, "dump.sql": false,
	} {
		s := &supervisor{image: &image{data: t.TempDir()}, state: state{InitializingSince: 1}}
		for _, dir := range append(strings.Fields(initdbDirs), filepath.Dir(file)) {
			if err := os.MkdirAll(s.inData(dir), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(s.inData(file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := s.interrupted(t.Context()); got != ours || err != nil {
			t.Errorf("%s: got %t, %v", file, got, err)
		}
	}
}
