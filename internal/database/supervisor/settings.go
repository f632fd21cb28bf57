//go:build linux

package supervisor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/database/spool"
)

// The supervisor keeps its configuration outside the data, which therefore stays usable without it. Settings that never
// change while the server runs are on the command line, where ALTER SYSTEM cannot override them. The others are in a
// file that includes the user's.

// settings holds the values that the user has configured.
type settings struct {
	values map[string]string
	source string // the content of the usual files when they were read
}

var settingNames = append(slices.Sorted(maps.Keys(limitSettings)), "config_file", "hba_file", "data_directory", "port", "unix_socket_directories",
	"wal_level", "fsync", "synchronous_commit", "max_replication_slots", "primary_conninfo", "synchronous_standby_names", "archive_mode")

// readSettings asks PostgreSQL for the user's settings, and refuses those that are not supported.
func (s *supervisor) readSettings(ctx context.Context) error {
	main, _ := os.ReadFile(s.inData("postgresql.conf")) // only to notice changes
	auto, _ := os.ReadFile(s.inData(autoConf))
	if source := string(main) + string(auto); s.settings.values == nil || s.settings.source != source {
		values := map[string]string{}
		for _, name := range settingNames {
			out, err := s.children.run(ctx, slices.Concat([]string{s.program("postgres"), "-C", name}, s.args, []string{"-c", "log_min_messages=fatal"})...)
			if err != nil {
				return fmt.Errorf("read the configuration: %w", err)
			}
			values[name] = out
		}
		s.settings = settings{values, source}
		s.mu.Lock()
		s.port = values["port"]
		s.mu.Unlock()
	}
	v, replicated := s.settings.values, s.mode == fsm.PostgresReplicated
	switch {
	case filepath.Clean(v["data_directory"]) != filepath.Clean(s.data):
		return refuse("the data directory %s differs from PGDATA (%s): set only PGDATA", v["data_directory"], s.data)
	case v["archive_mode"] != "off":
		return refuse("archive_mode is set, but Kontiki archives the WAL of this database: remove the setting, or remove x-kontiki.postgres")
	case replicated && v["fsync"] != "on":
		return refuse("fsync=off would lose acknowledged commits: remove the setting")
	case v["primary_conninfo"] != "" && (replicated || exists(s.inData("standby.signal"))), replicated && v["synchronous_standby_names"] != "":
		return refuse("the database has its own replication: remove primary_conninfo and synchronous_standby_names, or remove x-kontiki.postgres")
	}
	return nil
}

// launch describes how a server is started.
type launch struct {
	standby bool
	// standbyNames is the fixed value of synchronous_standby_names. If it is "", the configuration file sets it.
	standbyNames string
	// raised holds the limits that must be higher than the user's for a standby to accept connections.
	raised map[string]int
	// cold is set for a standby that accepts no connections, which lets it start with the user's limits.
	cold bool
}

// replayLimit is the one limit that every recovery needs. It is never lowered, because the WAL may have that many transactions.
const replayLimit = "max_prepared_transactions"

// lowersLimit reports whether a cold start would have a lower limit.
func (l launch) lowersLimit() bool {
	for name := range l.raised {
		if name != replayLimit {
			return true
		}
	}
	return false
}

// limit returns the value that a setting of limitSettings has on a primary.
func (s *supervisor) limit(name string) int {
	n := int(number(s.settings.values[name]))
	if name == "max_wal_senders" && s.mode == fsm.PostgresReplicated {
		return max(n, 16) // two standbys stream, probe and copy, and their dead connections linger
	}
	return n
}

// fixedSettings returns the settings of the server's command line.
func (s *supervisor) fixedSettings(l launch) map[string]string {
	v := s.settings.values
	fixed := map[string]string{"config_file": s.inDir("postgresql.conf"), "hba_file": s.inDir("pg_hba.conf"),
		"unix_socket_directories": strings.TrimPrefix(v["unix_socket_directories"]+","+s.dir, ","),
		"max_replication_slots":   strconv.Itoa(max(int(number(v["max_replication_slots"])), 10))} // base backups need slots too
	if v["wal_level"] == "minimal" {
		fixed["wal_level"] = "replica"
	}
	if s.mode != fsm.PostgresReplicated {
		return fixed
	}
	maps.Copy(fixed, map[string]string{"fsync": "on", "full_page_writes": "on", "wal_log_hints": "on",
		"update_process_title": "on",  // it shows the progress of a replay before the server accepts connections
		"restart_after_crash":  "off", // a restarted primary would expose commits that were not replicated
		"hot_standby":          strconv.FormatBool(!l.cold), "restore_command": "", "recovery_min_apply_delay": "0", "recovery_target_timeline": "latest",
		"wal_retrieve_retry_interval": "500ms", "max_wal_senders": strconv.Itoa(s.limit("max_wal_senders"))})
	for _, name := range spool.RecoveryTargets { // one that is left from an earlier recovery would stop a standby
		fixed[name] = ""
	}
	if v["synchronous_commit"] != "remote_apply" {
		fixed["synchronous_commit"] = "on"
	}
	if !l.standby { // it may have to end a recovery; see endStandby
		fixed["hot_standby"], fixed["restore_command"] = "false", "exit 1"
	}
	if l.standbyNames != "" {
		fixed["synchronous_standby_names"] = l.standbyNames
	}
	for name, value := range l.raised {
		fixed[name] = strconv.Itoa(value)
	}
	return fixed
}

// config is the part of a server's configuration that a reload changes.
type config struct {
	clients       bool   // accept the user's network connections
	standbys      bool   // accept other members
	primary       string // primary_conninfo
	slot          string
	standbyNames  string
	unreplicated  int64 // bytes of WAL that no standby has
	baseBacklog   int64 // bytes of WAL that a base backup needs
	awaitsStandby bool  // a new primary does not know yet how far its standbys are behind
}

// slotLimit returns how many bytes of WAL a slot may retain on a disk, where walSize returns what the WAL already takes. While the disk has room,
// the limit counts from the most advanced standby, so that a bulk write cannot invalidate the slots of both, or from the start of a base
// backup, which may take hours. Otherwise only that standby may fill the disk, because commits require it.
func (c config) slotLimit(free, total int64, walSize func() int64) int64 {
	const step = 256 << 20 // each change causes a reload
	limit, backlog := min(max(total/10, step), 32<<30), max(c.unreplicated, c.baseBacklog)
	if free >= limit+almostFull {
		return limit + backlog - backlog%(limit/4)
	}
	if c.awaitsStandby {
		return limit
	}
	fits := max(walSize()+free-2*copyReserve(total), c.unreplicated+2*step) // PostgreSQL enforces the limit only at a checkpoint
	return min(limit, fits-fits%step)
}

// walSize returns the size of the WAL files, including those that are kept for reuse.
func (s *supervisor) walSize() (size int64) {
	entries, _ := os.ReadDir(s.inData("pg_wal")) // 0 lowers the limit only if the disk is low
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			size += info.Size()
		}
	}
	return size
}

func quoteSetting(value string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(value) + "'"
}

// writeConfig writes the configuration files, and reports whether any has changed.
func (s *supervisor) writeConfig(c config) (bool, error) {
	conf := "include " + quoteSetting(s.settings.values["config_file"]) + "\n"
	free, total, _ := disk.Space(s.data) // 0 selects the lower bound
	conf = fmt.Sprintf("max_slot_wal_keep_size = %dMB\n", c.slotLimit(free, total, s.walSize)>>20) + conf
	if s.mode == fsm.PostgresReplicated {
		conf = "wal_sender_timeout = 15s\nwal_receiver_timeout = 15s\nwal_receiver_status_interval = 2s\n" + conf +
			fmt.Sprintf("primary_conninfo = %s\nprimary_slot_name = %s\nsynchronous_standby_names = %s\n", quoteSetting(c.primary), quoteSetting(c.slot), quoteSetting(c.standbyNames))
	}
	userFile := s.settings.values["hba_file"]
	rules, err := os.ReadFile(userFile)
	if err != nil {
		return false, err
	}
	changed := false
	for _, f := range [][2]string{{"postgresql.conf", conf}, {"pg_hba.conf", accessRules(s.superuser, c, string(rules), filepath.Dir(userFile))}} {
		if old, _ := os.ReadFile(s.inDir(f[0])); string(old) != f[1] { // unreadable counts as different
			if err := disk.ReplaceUnsynced(s.inDir(f[0]), s.inDir("next"), []byte(f[1]), 0o600); err != nil {
				return changed, err
			}
			changed = true
		}
	}
	return changed, nil
}

// configure makes the running server use c. The server reloads it asynchronously.
func (s *supervisor) configure(c config) error {
	changed, err := s.writeConfig(c)
	if s.server.reload = s.server.reload || changed; err != nil {
		return err
	}
	// The server can handle the signal once it has a status.
	if s.server.reload && s.serverStatus(s.server.pid) != "" {
		s.server.signal(syscall.SIGHUP)
		s.server.reload = false
	}
	s.server.config = c
	return nil
}

var (
	trustRule   = regexp.MustCompile(`(?m)^([ \t]*"?host[^#\n]*[ \t])"?trust"?([ \t\r]*(?:[ \t][^ \t\n=#]+=[^\n]*|#[^\n]*)?)$`)
	includeRule = regexp.MustCompile(`(?m)^([ \t]*include\w*[ \t]+"?)([^/"\s])`)
)

// accessRules returns the server's pg_hba.conf: the supervisor's rules, followed by the user's. A network rule that
// trusts its clients requires a password instead, because other containers can share the loopback interface.
func accessRules(superuser string, c config, userRules, userDir string) string {
	rules := "local postgres,template1,replication " + quoteName(superuser) + " trust\n"
	if c.standbys {
		rules += "host postgres,replication " + replicationRole + " all scram-sha-256\n"
	}
	rules += "host all,replication " + replicationRole + " all reject\n"
	if !c.clients {
		rules += "host all,replication all all reject\n"
	}
	userRules = strings.NewReplacer("\\\n", "", "\\\r\n", "").Replace(userRules)
	userRules = trustRule.ReplaceAllString(userRules, "${1}scram-sha-256$2")
	return rules + includeRule.ReplaceAllString(userRules, "${1}"+strings.ReplaceAll(userDir, "$", "$$")+"/$2")
}

const autoConf = "postgresql.auto.conf"

// managedSettings matches the lines of the settings that the supervisor manages in each mode.
var managedSettings = map[fsm.PostgresMode]*regexp.Regexp{
	fsm.PostgresArchived:   regexp.MustCompile(`(?im)^[ \t]*(archive_mode)\b.*\n?`),
	fsm.PostgresReplicated: regexp.MustCompile(`(?im)^[ \t]*(primary_conninfo|primary_slot_name|synchronous_standby_names|fsync|archive_mode|recovery_target\w*)\b.*\n?`),
}

// undoAlterSystem removes the settings with which ALTER SYSTEM would override the supervisor's, or make it refuse the next start.
func (s *supervisor) undoAlterSystem() error {
	managedSetting := managedSettings[s.mode]
	content, err := s.readAutoConf()
	if err != nil || !managedSetting.Match(content) {
		return err
	}
	logger.Printf("removing %s from %s: Kontiki manages this setting", managedSetting.FindSubmatch(content)[1], autoConf)
	if s.server != nil {
		s.server.reload = true
	}
	return disk.Replace(s.inData(autoConf), managedSetting.ReplaceAll(content, nil))
}
