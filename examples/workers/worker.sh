#!/bin/sh
# A worker for holdfast consume --worker, without --batch. See docs/worker.md.
# It needs no jq, because each line begins with {"id":"ID","body":"BASE64".
set -eu

# answer VERDICT [ERROR]. The error must have no quotes, backslashes or line breaks.
answer() { printf '{"id":"%s","verdict":"%s","error":"%s"}\n' "$id" "$1" "${2:-}"; }

echo '{"ready":true}'
while IFS='"' read -r _ _ _ id _ _ _ body facts; do
	# A command in this loop must not read the worker's stdin: give it a pipe, or </dev/null.
	amount=$(printf %s "$body" | base64 -d | tr -d '[:space:]' | sed -n 's/.*"amount":\(-\{0,1\}[0-9.]\{1,\}\)[,}].*/\1/p')
	lap=${facts#*'"lap":'}
	case $amount in
	'') answer malformed "the order has no amount" ;;
	-*) answer retry "the card was declined" ;;
	[0-9][0-9][0-9][0-9]*)
		if [ "${lap%%,*}" -eq 0 ]; then
			answer hold "the bank does not answer"
		else
			answer 'done'
		fi
		;;
	*) answer 'done' ;;
	esac
done
