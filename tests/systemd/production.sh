# The part `production` of run.sh, which follows docs/production.md on three machines. apt, scp and cron are stand-ins.
# shellcheck shell=sh disable=SC2016  # the machines expand the variables
: "${root:?}" "${work:?}"

# follow NUMBER FIRST LAST: runs the page's commands between the lines with these patterns on a machine, with the earlier variables.
follow() {
    commands=$(sed -n "/$2/,/$3/s/^    //p" "$root/docs/production.md" | sed "s/^n=1/n=$1/")
    on "$1" bash -ec "[ ! -e /run/variables ] || . /run/variables
${commands:-false}
declare -p n \${RAFT_NODES:+RAFT_NODES NETBELT_KEY_FILE} >/run/variables" </dev/null
}
# follow_all FIRST LAST
follow_all() { for number in 1 2 3; do follow $number "$1" "$2" || return; done; }
# in_shell NUMBER LINE
in_shell() { on "$1" bash -ec ". /run/variables; $2" </dev/null; }
serves() { [ "$(on 1 curl -fsS --max-time 1 192.0.2.100)" = "machine $1" ]; }
# queries EXPRESSION FILTER: succeeds if the series that Prometheus returns pass jq's filter.
queries() { on 1 curl -fsS -G --data-urlencode "query=$1" 127.0.0.1:9090/api/v1/query | jq -e ".data.result | $2"; }

prepare_machine() {
    ip link add eth0 netns "$(init "$1")" type veth peer name "port$1" netns "$(init 1)"
    on 1 ip link set "port$1" master switch up
    on "$1" sh -ec 'ip address add "192.0.2.$0/24" dev eth0; ip link set eth0 up; mkdir /etc/cron.d /etc/prometheus' "$1"
    on "$1" install -D /dev/stdin /usr/local/bin/apt <<'END'
#!/bin/sh
case $2 in
*.deb) dpkg --force-depends --install "/packages/${2%_*}"_*.deb ;;
prometheus)
    echo 'u prometheus -' | systemd-sysusers -
    printf '%s\n' '[Service]' User=prometheus StateDirectory=prometheus WorkingDirectory=/var/lib/prometheus \
        'ExecStart=prometheus --config.file /etc/prometheus/prometheus.yml --storage.tsdb.path data' >/etc/systemd/system/prometheus.service ;;
esac
END
    printf '%s\n' '#!/bin/sh' 'cp -p "$2" "/mnt/backups/to-${3%%:*}"' | on "$1" install -D /dev/stdin /usr/local/bin/scp
}

# run_cron HOUR: starts the job of that hour on all machines at once.
run_cron() {
    jobs=''
    for number in 1 2 3; do
        on $number sh -ac 'eval "$(grep ^[A-Z] /etc/cron.d/netbelt)"
            sh -c "$(sed -n "s/\\\\%/%/; s/^0 $0 . . . root //p" /etc/cron.d/netbelt)"' "$1" </dev/null &
        jobs="$jobs $!"
    done
    for job in $jobs; do wait "$job" || return; done
}

# Succeeds if each metric of the alerts is in Prometheus, or is one of a replica-node.
alerts_have_metrics() {
    in_shell 1 'systemd-run --quiet -p Type=notify -p NotifyAccess=all replica-node --data-dir /var/replica'
    replica=$(on 1 curl -fsS 127.0.0.1:4001/metrics)
    grep -o 'netbelt_[a-z_]*' "$root/docs/alerts.yml" | while read -r metric; do
        echo "$replica" | grep -q "^${metric}[ {]" || queries "$metric" 'length > 0' </dev/null || exit
    done
}

production() {
    boot 2
    boot 3
    on 1 ip link add switch up type bridge
    for number in 1 2 3; do prepare_machine $number; done
    check "the package installs" follow_all '^## 1' '^## 2'
    check "the first machine makes the key" follow 1 '^## 2' '^## 3'
    for number in 2 3; do on $number mv "/mnt/backups/to-192.0.2.$number" /etc/netbelt/belt.key; done
    check "the nodes of the store start" follow_all '^## 3' '^The store serves'
    check "each machine writes" follow_all '^The store serves' '^## 4'
    advice=$(on 2 raft-ctl status 2>&1 | sed -n 's/.*For the unit raft-node, use //p')
    check "plain raft-ctl status names a command that works: $advice" on 2 sh -c "${advice:-false}"

    check "the election starts" follow_all '^## 4' '^## 5'
    check "the third machine serves the floating address" eventually serves 3
    on 3 systemctl stop bully-elect@web
    check "a stop moves the service" eventually serves 2
    check "and removes the address" test -z "$(on 3 ip -oneline address show to 192.0.2.100)"
    check "and is no failure" test "$(on 3 systemctl show --value --property Result bully-elect@web)" = success
    on 3 systemctl start bully-elect@web

    check "the jobs are installed" follow_all '^## 5' '^## 6'
    check "all machines call the job" run_cron 3
    check "which backs the store up" in_shell 1 'raft-ctl verify /mnt/backups/store-???.backup'
    check "and records its run" in_shell 2 'raft-ctl get once/backup | jq -e ".exit == 0"'
    check "the files are backed up" run_cron 4
    check "and can be restored" in_shell 1 'sync-peer restore /root/new . --with /mnt/backups/machine-3; grep "machine 3" /root/new/www/*'

    check "promtool accepts the settings and the alerts" follow 1 '^## 6' '^.http'
    check "Prometheus scrapes six nodes" eventually queries 'up == 1' 'length == 6'
    check "the metrics of the alerts exist" alerts_have_metrics
    check "no alert is pending" eventually queries ALERTS 'length == 0'

    kill -KILL "$(init 3)"
    check "the service survives the loss of its machine" eventually serves 2
    check "and so does the store" in_shell 2 'raft-ctl set colour blue'
    check "an alert names both lost nodes" eventually queries 'ALERTS{alertname="NetbeltNodeDown"}' 'length == 2'
}
