flavor=redis
command -v redis-cli >/dev/null || flavor=valkey
port=$(setting $KONTIKI_REDIS_PORT_VARIABLE KONTIKI_REDIS_PORT)
port=${port:-6379}
password=$(setting $KONTIKI_REDIS_PASSWORD_VARIABLE KONTIKI_REDIS_PASSWORD REDISCLI_AUTH VALKEYCLI_AUTH REDIS_PASSWORD VALKEY_PASSWORD)
work=/tmp/kontiki-import
[ -w /tmp ] || work=$PWD/kontiki-import

cli() { "$flavor-cli" -p "$port" "$@"; }

# The client exits with 0 even if the server returns an error.
ok() {
	reply=$(cli "$@")
	case $reply in OK*) ;; *) fail "$reply" ;; esac
}

# info <section> <field>
info() { cli info "$1" | tr -d '\r' | sed -n "s/^$2://p"; }

config() { cli config get "$1" | sed -n 2p; }

unset REDISCLI_AUTH VALKEYCLI_AUTH
reply=$(cli ping)
case $reply in NOAUTH*) export REDISCLI_AUTH="$password" VALKEYCLI_AUTH="$password" && reply=$(cli ping 2>/dev/null) ;; esac
case $reply in PONG | MISCONF*) ;; *) fail "$reply" ;; esac # after a failed save, the server still allows reads and another save

step_shell() { exec "$flavor-cli" -p "$port" "$@"; }

has_save_points() { [ "$(cli config get save | tr -d '\n')" != save ]; }

# Written to a pipe, the dump would end with a marker of the replication protocol. That protocol fails if SYNC is disabled, and in
# Valkey 9.1 if a hash field can expire, because its client gets an older format. The server's own file is the fallback.
step_dump() {
	file=$(mktemp "${work%/*}/kontiki-dump.XXXXXX")
	trap 'rm -f "$file"' EXIT
	trap 'exit 1' HUP PIPE
	if refusal=$(cli --rdb "$file" 2>&1); then
		cat "$file"
		return
	fi
	# A server without persistence would load the file at its next start.
	[ "$(info persistence aof_enabled)" = 1 ] || has_save_points || fail "$refusal"
	saved=$(config dir)/$(config dbfilename)
	[ "$saved" != / ] || fail "$refusal" # CONFIG is disabled
	await_idle
	save 1 || fail "$refusal"
	cat "$saved"
}

step_count() {
	[ "$(info replication role)" = master ] || fail "the server is a replica"
	reply=$(cli info keyspace)
	case $reply in '# Keyspace'*) ;; *) fail "$reply" ;; esac
	keys=0
	for n in $(echo "$reply" | sed -n 's/^db[0-9]*:keys=\([0-9]*\).*/\1/p'); do keys=$((keys + n)); done
	libraries=$(info memory number_of_libraries)
	echo "$keys $((keys + ${libraries:-0}))"
}

step_directory() { config dir; }

step_clean() { rm -rf "$work"; }

step_load() {
	step_clean
	mkdir -m 700 "$work"
	cat >"$work/dump.rdb"
	reply=$("$flavor-check-rdb" "$work/dump.rdb" 2>&1) || fail "$(echo "$reply" | sed -n '/ERROR DETECTED/{n;p;}')"
	case $reply in *"aof-preamble = '1'"* | *"aof-base = '1'"*) fail "the file is the start of an append-only file, and lacks later writes; create a dump with redis-cli --rdb" ;; esac
	case $reply in *'rdb-version-check relaxed'*) fail "the server does not load this format by default (rdb-version-check)" ;; esac
	keys=$(unexpired "$reply")
	echo "$keys $keys"
}

# unexpired <output of check-rdb>: prints the number of keys that a server would load.
unexpired() {
	keys=$(echo "$1" | sed -n 's/^\[info\] \([0-9]*\) keys read.*/\1/p')
	expired=$(echo "$1" | sed -n 's/^\[info\] \([0-9]*\) already expired.*/\1/p')
	echo $((${keys:?} - ${expired:-0}))
}

# step_ignored prints the number of keys in the dump file, if the server has started with a new append-only file instead of loading them.
# It then turns off the saves, which would overwrite them. A new append-only file has only a header.
step_ignored() {
	[ "$(info persistence aof_enabled)" = 1 ] && [ "$(info persistence aof_current_size)" -lt 300 ] && [ "$(step_count)" = "0 0" ] || return 0
	reply=$("$flavor-check-rdb" "$(config dir)/$(config dbfilename)" 2>&1) || return 0
	keys=$(unexpired "$reply")
	[ "$keys" = 0 ] || { ok config set save "" && echo "$keys"; }
}

# step_need prints the size of the loaded dump, and the free space as step_space does.
step_need() {
	wc -c <"$work/dump.rdb"
	echo | step_space
}

# await <command>...: repeats the command until it succeeds, while the temporary server runs.
await() {
	until "$@"; do
		[ ! -e "$work/exited" ] || fail "the temporary server has exited, possibly for lack of memory: $(tail -n 3 "$work/log")"
		sleep 0.1
	done
}

temporary() { REDISCLI_AUTH=$KONTIKI_IMPORT_PASSWORD VALKEYCLI_AUTH=$KONTIKI_IMPORT_PASSWORD "$flavor-cli" -p 16380 "$@" 2>/dev/null; }
loaded() { [ "$(temporary ping)" = PONG ]; }
replicated() {
	[ "$(info replication master_link_status)" != up ] || return 0
	syncs=$(temporary info stats | tr -d '\r' | sed -n 's/^sync_full://p')
	[ -n "$syncs" ] && [ ! -e "$work/exited" ] ||
		fail "the temporary server has stopped responding, possibly for lack of memory. The database may have its previous data, the imported data or none; check it"
	[ "$syncs" -le 3 ] || fail "the server cannot load the dump; see its log"
	return 1
}
idle() { [ "$(cli info persistence | grep -cE '^(aof_rewrite_in_progress|aof_rewrite_scheduled|rdb_bgsave_in_progress):0')" = 3 ]; }

await_idle() {
	until idle; do
		cli ping >/dev/null || exit
		sleep 0.1
	done
}

step_flush() {
	if [ "$(config appendonly)" != yes ]; then # the value is empty after an error
		await_idle
		ok save
	fi
}

# has_room <bytes>: whether the disk, the machine's memory and the container's limit allow a second copy of the data. The disk is
# unknown if CONFIG is disabled.
has_room() {
	limit=$(cat /sys/fs/cgroup/memory.max 2>/dev/null || cat /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null || echo max)
	set -- "$1" "$(sed -n 's/^MemAvailable: *\([0-9]*\).*/\1/p' /proc/meminfo)" $(echo | step_space)
	[ $(($2 * 1024)) -gt "$1" ] && { [ -z "$5" ] || [ $(($3 * $5)) -gt "$1" ]; } && { [ "$limit" = max ] || [ "$limit" -gt $(($1 * 5 / 2)) ]; }
}

# step_save <limit for save>. It prints a line if the server needs the save.
step_save() {
	appends=$(info persistence aof_enabled)
	[ "$appends" != 1 ] && has_save_points || return 0
	echo needed
	[ -n "$appends" ] || fail "the server refused the INFO command"
	await_idle # a save that is running lacks the latest changes
	[ "$(info persistence rdb_changes_since_last_save)" != 0 ] || return 0
	save "$1" || fail "there is too little memory or disk space for a background save; set appendonly yes"
}

# save <largest size in bytes for which clients may wait, or 0>. It prefers SAVE, because BGSAVE needs more memory, and after a failure
# makes the server refuse writes. It returns 1 if there is no room for BGSAVE.
save() {
	used=$(info memory used_memory)
	if [ "$1" != 0 ] && [ "${used:?}" -gt "$1" ]; then
		has_room "$used" || return 1
		reply=$(cli bgsave)
		await_idle
		case $reply in 'Background saving started'*) [ "$(info persistence rdb_last_bgsave_status)" != ok ] || return 0 ;; esac
	fi
	ok save # after a failed background save, this makes the server accept writes again
}

# The server refuses to detach while it loads data, and would stay read-only.
detach() {
	while [ "$(info persistence loading)" = 1 ] || [ "$(info persistence async_loading)" = 1 ]; do sleep 0.1; done
	ok replicaof no one
	printf %s "$masterauth" | ok -x config set masterauth
}

step_switch() {
	[ -s "$work/dump.rdb" ] || fail "the container was replaced during the import. The database is unchanged; import the dump again"
	{
		printf '%s\n' 'port 16380' 'bind 127.0.0.1' "requirepass $KONTIKI_IMPORT_PASSWORD" "dir \"$work\"" 'save ""' 'appendonly no' \
			'repl-diskless-sync yes' 'repl-diskless-sync-delay 0' "databases $(config databases)"
		cli module list | sed -n '/^path$/{n;s|^/|loadmodule /|p;}'
	} | {
		echo 1000 2>/dev/null >/proc/self/oom_score_adj || true # if memory runs out, the live server survives
		"$flavor-server" - || true
		: >"$work/exited"
	} >"$work/log" 2>&1 &
	trap 'temporary shutdown nosave || true' EXIT
	await loaded
	# The server ignores its limit while it replicates, and would evict keys or refuse writes afterwards.
	required=$(temporary info memory | tr -d '\r' | sed -n 's/^used_memory://p')
	limit=$(info memory maxmemory)
	[ "${limit:-0}" = 0 ] || [ "${required:?}" -le "$limit" ] ||
		fail "the dump requires $((required / 1048576 + 1)) MiB of memory ($required bytes), but maxmemory is $limit bytes. Increase maxmemory. The database is unchanged."
	masterauth=$(config masterauth)
	trap 'temporary shutdown nosave || true; detach' EXIT
	printf %s "$KONTIKI_IMPORT_PASSWORD" | ok -x config set masterauth
	ok replicaof 127.0.0.1 16380
	await replicated
	trap - EXIT
	temporary shutdown nosave || true
	detach
	await_idle
	if [ "$(config appendonly)" != yes ]; then
		ok save
		has_save_points || echo "warning: the server has neither an append-only file nor save points, so every restart returns to the imported data until you delete $(config dir)/$(config dbfilename)" >&2
	elif [ "$(info persistence aof_last_bgrewrite_status)" != ok ]; then
		fail "the server has the new data, but could not write its append-only file; see its log"
	fi
}

