# Shared by the scripts beside it: where things are, and which servers this machine can run.
# shellcheck shell=bash

tree=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
cache=${HOLDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/holdfast}
[[ $cache == /* ]] || cache=$PWD/$cache
servers=(rabbitmq3 rabbitmq4.2 rabbitmq4)

# HOLDFAST_SET names a further set of servers of this tree: tests that break servers run beside others of their kind.
set_suffix=${HOLDFAST_SET:+-$HOLDFAST_SET}

# macOS runs no server, but its tests ask the scripts what is installed.
command -v sha256sum >/dev/null || sha256sum() { shasum -a 256; }

# The set's own mark makes node and container names unique, so that no tree takes another's process for its own.
mark=$(printf %s "$tree$set_suffix" | sha256sum | cut -c1-8)

# HOLDFAST_DATA names another folder for the servers' data. PostgreSQL's user must be able to enter it.
state_root=$tree/.services$set_suffix
[[ -z ${HOLDFAST_DATA:-} ]] || state_root=$HOLDFAST_DATA/$mark

# The release that carries RabbitMQ 4.3, and the folder that holds it as a root of its own.
rabbitmq4_suite=forky
rabbitmq4_root=$cache/rabbitmq4-$rabbitmq4_suite

# What comes from conda-forge. Debian has no RabbitMQ 4.2 and no MySQL; the others are for machines without Debian or root.
conda_packages() {
	case $1 in
	rabbitmq3) echo rabbitmq-server=3.10 ;;
	rabbitmq4.2) echo rabbitmq-server=4.2 ;;
	postgres) echo postgresql=18 ;;
	mysql) echo mysql-server=8.4 mysql-client=8.4 ;;
	*) return 1 ;;
	esac
}

# conda_root NAME prints the folder of those packages.
conda_root() {
	local packages parent=$cache
	packages=$(conda_packages "$1") || return
	# PostgreSQL refuses to run as root, and no other user can enter root's home.
	if [[ $1 == postgres ]] && ((EUID == 0)); then parent=${HOLDFAST_CACHE:+$cache}; fi
	echo "${parent:-/var/cache/holdfast}/${1%%[0-9]*}-${packages##*=}"
}

# A file marks a whole installation, because a conda environment cannot be renamed.
conda_installed() { conda_packages "$1" >/dev/null && [[ -e $(conda_root "$1")/complete ]]; }

# A Debian system that has no Go, in which make release-test installs the packages.
debian_root=$cache/debian-bookworm

# Go's programs do not start under the Wine of Debian 12.
wine_suite=trixie
wine_root=$cache/wine-$wine_suite

say() { printf '%s\n' "$*" >&2; }
die() { say "$(basename "$0"): $*"; exit 1; }

# as_root runs a command as root, or fails at once where that would need a password.
as_root() {
	if ((EUID == 0)); then "$@"; else sudo -n -- "$@"; fi
}

can_be_root() { ((EUID == 0)) || sudo -n true 2>/dev/null; }

# can_connect HOST-PORT: somebody listens there.
can_connect() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# free_port picks below the range the kernel uses for outgoing connections, so that nobody gets the port by chance
# while the server is down.
free_port() {
	local port
	while :; do
		port=$((20000 + SRANDOM % 10000))
		can_connect "$port" || break
	done
	echo "$port"
}

# await SECONDS COMMAND…: polls until the command succeeds.
await() {
	local end=$((SECONDS + $1))
	shift
	until "$@"; do
		((SECONDS < end)) || return 1
		sleep 0.1
	done
}

# Docker is used only on request, since we have never tested it.
use_docker() { [[ ${HOLDFAST_DOCKER:-} == 1 ]]; }

docker_image() {
	case $1 in
	rabbitmq3) echo rabbitmq:3.10-management ;;
	rabbitmq4.2) echo rabbitmq:4.2-management ;;
	rabbitmq4) echo rabbitmq:4.3-management ;;
	esac
}

# package_home NAME prints the server's folder inside its package, as seen from its own root. The wrappers in
# /usr/sbin are of no use: they change user and insist on the system's folders.
package_home() {
	local root='' home
	if conda_installed "$1"; then
		echo "$(conda_root "$1")/lib/rabbitmq"
		return
	fi
	[[ $1 == rabbitmq4 ]] && root=$rabbitmq4_root
	for home in "$root/usr/lib/rabbitmq/lib/rabbitmq_server-${1#rabbitmq}".*; do
		[[ -x $home/sbin/rabbitmq-server ]] && printf '%s\n' "${home#"$root"}" && return 0
	done
	return 1
}

# RabbitMQ 4.3 enters its root in a mount namespace, which an unprivileged container forbids.
new_namespace=(unshare --mount)
((EUID == 0)) || new_namespace+=(--map-root-user)
can_enter_root() { "${new_namespace[@]}" true 2>/dev/null; }

installed() { package_home "$1" >/dev/null && { [[ $1 != rabbitmq4 ]] || can_enter_root; }; }

# dependency_version POM prints the version of the first dependency that a pom names.
dependency_version() { awk -F '[<>]' '$2 == "dependency" { inside = 1 } inside && $2 == "version" { print $3; exit }' "$1"; }

# fetch_jars NAME POM copies the jars that the pom names into the cache, in a folder under the name and the version of
# its first dependency. Needs mvn and Maven Central; quick when they are there.
fetch_jars() (
	name=$1 pom=$2
	jars=$cache/$name-$(dependency_version "$pom")
	if [[ -d $jars ]]; then
		say "$name: there already, in $jars"
		return
	fi
	command -v mvn >/dev/null || die "mvn is not installed: the tests with $name will not run"
	mkdir -p "$cache"
	fresh=$(mktemp -d "$cache/$name.XXXXXX")
	trap 'rm -rf "$fresh"' EXIT
	mvn --quiet --batch-mode --file "$pom" dependency:copy-dependencies -DoutputDirectory="$fresh/jars" ||
		die "Maven Central does not give the jars of $name: the tests with it will not run"
	put_in_place "$fresh/jars" "$jars"
	say "$name: in $jars"
)

# put_in_place FRESH FINAL renames a folder as the last step of making it. Where another setup came first, that one's stays.
put_in_place() { mv -T "$1" "$2" 2>/dev/null || [[ -d $2 ]] || die "cannot make $2"; }
