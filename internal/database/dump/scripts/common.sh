# Each script runs after this one, in the image's sh. Its functions step_<name> are the steps that package dump calls.
set -e
# With a trap, the shell outlives its child. A PostgreSQL that is the container's init process would inherit that child, and take its
# death by a signal for a crash.
trap 'exit 1' HUP

fail() {
	printf '%s\n' "$*" >&2
	exit 1
}

# setting <name>...: prints the first of the variables that has a value, or the content of the file in <name>_FILE.
setting() {
	for name; do
		eval "value=\$$name file=\$${name}_FILE"
		[ -n "$value" ] || [ -z "$file" ] || value=$(cat "$file") || exit
		[ -z "$value" ] || break
	done
	printf %s "$value"
}

# warn_of_others <names>: names the server's other databases, unless the user has selected one.
warn_of_others() {
	[ -n "$KONTIKI_SELECTED_DATABASE" ] || [ -z "$1" ] || echo "warning: using only the database $live; the server also has $1. To use another one, specify --database" >&2
}

# step_dump_until <marker> prints the dump and then the marker.
step_dump_until() {
	step_dump
	printf %s "$1"
}

# step_space prints the available blocks, the total blocks and the block size of the data's disk, for each line of input.
step_space() {
	directory=$(step_directory </dev/null)
	while read -r _; do stat -f -c '%a %b %S' "$directory"; done
}

# step_storage prints each directory that a snapshot must contain to undo an import.
step_storage() { step_directory; }

# step_flush writes what the server has only in memory, so that a snapshot has all of its data.
step_flush() { :; }

