# Gives the virtual addresses in $addresses to another load balancer, so that no new connection fails. Afterwards, keepalived is
# stopped. HAProxy runs, so that commands can still change its backend servers.
service() { if [ -d /run/systemd/system ]; then systemctl "$1" "$2"; else rc-service "$2" "$1"; fi; }
pause() { sleep "$1" 2>/dev/null || sleep 1; }

# With the rule, clients repeat their first packet after a second, and then reach the other host. It's optional, because hosts
# may lack iptables. With the route, HAProxy can still close its connections once the address is gone. Otherwise, idle clients
# would keep waiting on them.
change() {
	for address in $addresses; do
		case $address in *:*) tables=ip6tables ;; *) tables=iptables ;; esac
		$tables -w "$1" INPUT -d "$address" -p tcp --syn -j DROP
		ip route "$2" local "$address" dev lo table local metric 112
	done 2>/dev/null
	return 0
}
# After an interruption, keepalived mustn't take a running HAProxy for a stopped one.
trap 'change -D del; ! service status haproxy >/dev/null 2>&1 || [ ! -e /run/kubectl-ha-haproxy ] || echo 0 >/run/kubectl-ha-haproxy' EXIT
trap 'exit 1' HUP INT TERM PIPE
change -I add
pause 0.5 # for the clients that have just connected

# keepalived takes a second to stop, but follows its file at once. The user's own configuration doesn't use that file.
if grep -qs kubectl_ha_haproxy /etc/kubectl-ha/keepalived.conf; then
	echo 1 >/run/kubectl-ha-haproxy
else
	service stop keepalived || exit
fi
for _ in $(seq 50); do
	[ -n "$(ip -o addr show to "${addresses%% *}")" ] || break
	pause 0.02
done
pause 0.1 # until the other host has announced it
service stop haproxy || exit
change -D del
service stop keepalived && service start haproxy
