#!/usr/bin/env bash
# Packs `data` and `backup.hostd` of a directory so that they open on any machine, for decades. Changes the directory.
# It adds `archive`, `backup-key.txt`, `webhook-secrets`, the cluster's `secret`, and the logins in `token` and `ended-token` if they are there.
#
#   pack.sh DIRECTORY ARCHIVE
set -euo pipefail
archive=$(realpath "$2")
cd "$1"

# hostd issues certificates for two years. These keep their names, keys and extensions, and are signed for the years 2020 to 2119.
(
    cd data/pki
    for name in ca admin node-{1,2,3}; do
        signer=(-CA ca.pem -CAkey ca-key.pem)
        [ $name != ca ] || signer=(-key ca-key.pem)
        openssl x509 -x509toreq -copy_extensions copy -in $name.pem -key $name-key.pem |
            faketime 2020-01-01 openssl x509 -req -copy_extensions copy "${signer[@]}" -days 36524 -out signed.pem
        mv signed.pem $name.pem
    done
)
# A node that finds its machine's boot id counts the time since its end in another way.
find data -name clock -exec sed -i 's/^[0-9a-f-]* /00000000-0000-0000-0000-000000000000 /' {} +
# The place of the archive is a directory of the machine that made the data.
find data -name archive.json -exec sed -i 's|"location":"[^"]*"|"location":"/var/backups/hostd"|' {} +

files=(data backup.hostd)
for name in archive backup-key.txt webhook-secrets secret token ended-token; do
    [ ! -e $name ] || files+=("$name")
done

# The window is large enough to find one node's data in another's.
tar --sort=name --owner=0 --group=0 --numeric-owner --exclude=compiled -c "${files[@]}" |
    zstd -q -19 --long=26 -fo "$archive"
