#!/bin/sh
# Builds the program, and an image of PostgreSQL. With Debian's package postgresql it needs no registry.
# The argument is the folder for the program; default: this one.
set -eu
cd "$(dirname "$0")"
CGO_ENABLED=0 GOOS=linux go build -trimpath -ldflags '-s -w' -o "${1:-.}/orders" .

image=unibus-chaos/postgres
if docker image inspect $image >/dev/null 2>&1; then exit; fi
for initdb in /usr/lib/postgresql/*/bin/initdb; do bin=${initdb%/*}; done
if [ ! -d "$bin" ]; then
  docker pull postgres:16
  exec docker tag postgres:16 $image
fi

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
set -- /bin/sh "$bin/initdb" "$bin/postgres" "$bin/psql" "$bin/pg_isready"
# shellcheck disable=SC2046 # paths of libraries have no spaces
cp -RL --parents "$@" "${bin%/*}"/lib/*.so $(ldd "$@" | grep -o '/[^ ]* ' | sort -u) /usr/share/postgresql "$root"
cd "$root"
chmod 755 .
mkdir -p etc tmp usr/share/zoneinfo var/run/postgresql var/lib/postgresql/data
echo postgres:x:999:999::/tmp:/bin/sh >etc/passwd
cat >start <<'END'
[ -f "$PGDATA/PG_VERSION" ] || { initdb --no-sync -A trust && echo host all all all trust >>"$PGDATA/pg_hba.conf"; }
exec postgres -h '*' -c jit=off
END
tar -c --owner 999 --group 999 --numeric-owner . | docker import -c 'USER postgres' \
  -c "ENV PATH=$bin:/bin PGDATA=/var/lib/postgresql/data" -c 'LABEL io.unibus.chaos=1' -c 'CMD ["sh", "/start"]' - $image
