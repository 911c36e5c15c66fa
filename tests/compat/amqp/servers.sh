# shellcheck shell=bash
# Starts the servers for this suite and for benches/amqp. Source it after setting `scratch`, and `pom` if other jars
# than those of pom.xml are needed.
#
#   serve_artemis [JVM OPTION…]     sets amqp[artemis], stomp[artemis] and the process id `artemis`
#   serve_tidemark [OPTION…]        sets amqp[tidemark], stomp[tidemark] and the process id `server`
#   stop_servers
# shellcheck disable=SC2034 # The scripts that source this one use its variables.
suite=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/compat/brokers.sh
. "$suite/../brokers.sh"
packages=$cache/amqp
pom=${pom:-$suite/pom.xml}
jars=$packages/jars-$(cksum < "$pom" | cut -d' ' -f1)
classes=${scratch:?}/classes
java=(java -cp "$classes:$jars/*")
brief_jvm=(-Xmx512M -XX:TieredStopAtLevel=1 -XX:+UseSerialGC)
declare -A amqp stomp
artemis=''
mkdir -p "$packages"

install_package() { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$@" > /dev/null; }

need() { # COMMAND PACKAGE
  command -v "$1" > /dev/null || install_package "$2"
}

compile_java() { # FILE…
  if [ ! -e "$jars/complete" ]; then
    mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$jars" >&2
    touch "$jars/complete"
  fi
  javac "${brief_jvm[@]/#/-J}" -Xlint -Werror -proc:none -encoding UTF-8 -cp "$jars/*" -d "$classes" "$@"
}

compile_go() { # FOLDER PROGRAM
  (cd "$1" && go build -buildvcs=false -o "$2" .)
}

# Prints the address that a server has reported under a name.
reported() { # LOG NAME
  sed -n "s/.*listening.* $2=\([0-9.:]*\).*/\1/p" "$scratch/$1"
}

serve_artemis() {
  local deadline=$((SECONDS + 120))
  compile_java "$suite/Artemis.java"
  : > "$scratch/artemis.log"
  "${java[@]}" "$@" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn Artemis "$scratch/artemis" "$(free_port)" "$(free_port)" \
    > "$scratch/artemis.log" 2>&1 < /dev/null &
  artemis=$!
  until grep -q ^listening "$scratch/artemis.log"; do
    if ! kill -0 "$artemis" || ((SECONDS > deadline)); then
      cat "$scratch/artemis.log" >&2
      return 1
    fi
    sleep 0.1
  done
  amqp["artemis"]=$(reported artemis.log amqp)
  stomp["artemis"]=$(reported artemis.log stomp)
}

serve_tidemark() {
  options=(--listen 127.0.0.1:0 --http 127.0.0.1:0 --amqp 127.0.0.1:0 --stomp 127.0.0.1:0 --data "$scratch/data" "$@")
  run_tidemark
  amqp["tidemark"]=$(reported server amqp)
  stomp["tidemark"]=$(reported server stomp)
}

stop_servers() {
  [ -z "$artemis" ] || { kill "$artemis" && wait "$artemis"; } || true
  artemis=''
  stop
}
