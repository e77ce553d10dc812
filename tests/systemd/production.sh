# The part `production` of run.sh, which follows docs/production.md on three machines. apt, scp and cron are stand-ins.
# shellcheck shell=sh disable=SC2016  # the machines expand the variables
: "${root:?}" "${work:?}"

# follow NUMBER FIRST LAST: runs the page's commands between the lines with these patterns on a machine, with the earlier variables.
follow() {
    commands=$(sed -n "/$2/,/$3/s/^    //p" "$root/docs/production.md" | sed "s/^n=1 ip=[^ ]*/n=$1 ip=192.0.2.$1/")
    on "$1" bash -ec "[ ! -e /run/variables ] || . /run/variables
${commands:-false}
declare -p n ip \${RAFT_NODES:+RAFT_NODES NETBELT_KEY_FILE} >/run/variables" </dev/null
}
# follow_all FIRST LAST
follow_all() { for number in 1 2 3; do follow $number "$1" "$2" || return; done; }
# in_shell NUMBER LINE
in_shell() { on "$1" bash -ec ". /run/variables; $2" </dev/null; }
serves() { [ "$(on 1 curl -fsS --max-time 1 192.0.2.100)" = "machine $1" ]; }
# queries EXPRESSION FILTER: succeeds if the series that Prometheus returns pass jq's filter.
queries() { on 1 curl -fsS -G --data-urlencode "query=$1" 127.0.0.1:9090/api/v1/query | jq -en "input | .data.result | $2"; }

prepare_machine() {
    ip link add eth0 netns "$(init "$1")" type veth peer name "port$1" netns "$(init 1)"
    on 1 ip link set "port$1" master switch up
    on "$1" sh -ec 'ip address add "192.0.2.$0/24" dev eth0; ip link set eth0 up; mkdir /etc/cron.d /etc/prometheus' "$1"
    tar -c -C / etc/nginx usr/lib/systemd/system/nginx.service | on "$1" tar -x -C /
    on "$1" install -D /dev/stdin /usr/local/bin/apt <<'END'
#!/bin/sh
case $2 in
*.deb) dpkg --force-depends --install "/packages/${2%_*}"_*.deb ;;
nginx)
    echo 'u www-data -' | systemd-sysusers -
    mkdir -p /var/www/html /var/log/nginx /var/lib/nginx
    systemctl daemon-reload
    systemctl start nginx ;;
prometheus)
    echo 'u prometheus -' | systemd-sysusers -
    printf '%s\n' '[Service]' User=prometheus StateDirectory=prometheus WorkingDirectory=/var/lib/prometheus \
        'ExecStart=prometheus --config.file /etc/prometheus/prometheus.yml --storage.tsdb.path data' >/etc/systemd/system/prometheus.service ;;
esac
END
    printf '%s\n' '#!/bin/sh' 'cp -p "$2" "/mnt/backups/to-${3%%:*}"' | on "$1" install -D /dev/stdin /usr/local/bin/scp
}

# run_cron HOUR: starts the job of that hour on all machines at once. Like cron, it ends a command at a % without a backslash.
run_cron() {
    jobs=''
    for number in 1 2 3; do
        table=$(on $number cat /etc/cron.d/netbelt)
        job=$(printf '%s\n' "$table" | sed -n "s/\([^\\]\)%.*/\1/; s/\\\\%/%/; s/^0 $1 . . . root //p")
        # shellcheck disable=SC2046  # the variables are words
        on $number env HOME=/root PATH=/usr/bin $(echo "$table" | grep '^[A-Z]') sh -c "${job:-false}" </dev/null &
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

    on 2 sh -c 'sed -i "s/^LISTEN=.*/LISTEN=0.0.0.0:7001/" /etc/netbelt/raft-node.env && systemctl restart raft-node'
    advice=$(on 2 raft-ctl get colour 2>&1 | sed -n 's/.*For the unit raft-node, use //p')
    check "also if only the key is missing: $advice" on 2 sh -c "${advice:-false}"

    check "the election starts" follow_all '^## 4' '^A few seconds'
    check "the third machine serves the floating address" eventually serves 3
    on 3 systemctl stop bully-elect@web
    check "a stop moves the service" eventually serves 2
    check "and removes the address" test -z "$(on 3 ip -oneline address show to 192.0.2.100)"
    check "and is no failure" test "$(on 3 systemctl show --value --property Result bully-elect@web)" = success
    on 3 systemctl start bully-elect@web
    check "the address moves back on request" eventually follow 1 '^A few seconds' '^## 5'
    check "and the third machine serves" serves 3
    on 3 systemctl stop nginx
    check "a stop of nginx moves the address" eventually serves 2
    on 3 systemctl start nginx
    on 1 sh -c 'printf "%s\n" NODE_ID=1 LISTEN=127.0.0.1:7003 >/etc/netbelt/bully-elect.env'
    check "another election runs beside it" on 1 systemctl start bully-elect
    check "the instance has its own directory" on 1 test -s /var/lib/bully-elect-web/netbelt.json

    check "the jobs are installed" follow_all '^## 5' '^If the storage'
    check "all machines call the job" run_cron 3
    check "the files are backed up" run_cron 4
    check "the page shows the runs" follow_all '^After the first night' '^## 6'
    check "the job has succeeded" in_shell 2 'raft-ctl get once/backup | jq -en "input | .exit == 0"'
    check "the files can be restored" in_shell 1 'sync-peer restore /root/new . --with /mnt/backups/machine-3; grep "machine 3" /root/new/html/*'

    check "promtool accepts the settings and the alerts" follow 1 '^## 6' '^.http'
    page=$(grep -o 'http://192.0.2.1:9090[^`]*' "$root/docs/production.md")
    check "$page shows the alerts" eventually on 1 sh -c 'curl -fsS "$0" | grep -q NetbeltNodeDown' "$page"
    check "Prometheus scrapes six nodes" eventually queries 'up == 1' 'length == 6'
    check "the metrics of the alerts exist" alerts_have_metrics
    check "no alert is pending" eventually queries ALERTS 'length == 0'

    on 1 umount /mnt/backups
    check "without the storage, the backup of the files fails" not run_cron 4
    check "and nothing is written to the mount point" test -z "$(on 1 ls -A /mnt/backups)"

    kill -KILL "$(machine 3)"
    check "the service survives the loss of its machine" eventually serves 2
    check "and so does the store" in_shell 2 'raft-ctl set colour blue'
    check "an alert names both lost nodes" eventually queries 'ALERTS{alertname="NetbeltNodeDown"}' 'length == 2'
}
