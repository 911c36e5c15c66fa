# shellcheck shell=bash
# The story of streams.sh with a streams group, in which the broker assigns the tasks and creates the internal topics.
export membership=group.protocol=streams
# shellcheck source=/dev/null
. "$(dirname "$0")/streams.sh"

ask group describe word-count | grep '^streams group word-count'
ask group describe word-count | grep -- -repartition
kafka kafka-streams-groups --bootstrap-server "${address:?}" --describe --state --group word-count | grep Empty
# A reset that also rewound the repartition topic would count each word twice.
ask group reset word-count --to earliest --json | cut -d '"' -f 4 | sort -u | diff - <(echo lines)
