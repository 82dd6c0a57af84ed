# Runs the commands of a page. It checks their exit codes, and `.ci/runbooks` compares their output.

# The value of `${BACKUP:?}` in a command.
backup=

# `blocks PAGE HEADING [STEP...]` prints the blocks `sh` and `diff` of a section, or of some of its steps. Each begins with a line that has its
# language, and ends with a form feed.
blocks() {
    awk -v heading="$2" -v steps="${*:3}" '
        /^ *```$/ { if (is_wanted) printf "\f"; is_wanted = in_block = 0; next }
        in_block { if (is_wanted) print substr($0, indent); next }
        /^#+ / { sub(/^#+ /, ""); section = $0; step = 0 }
        /^[0-9]+\. / { step = $1 + 0 }
        /^ *```/ {
            in_block = 1
            indent = index($0, "`")
            is_wanted = /```(sh|diff)$/ && section == heading && (steps == "" || index(" " steps " ", " " step " "))
            if (is_wanted) print substr($0, indent + 3)
        }
    ' "$1"
}

# Adds the lines of a diff to a file, unless it has them. The first line of the diff is `# FILE on MACHINES`.
apply_diff() {
    local file machines machine line
    read -r _ file _ machines <<<"$1"
    for machine in node-{1,2,3}; do
        [[ $machines == *$machine* ]] || continue
        while read -r line; do
            [[ $line == +* ]] || return
            ssh "$machine" grep -qxF "'${line#+}'" "$file" || ssh "$machine" sed -i "'1a ${line#+}'" "$file" || return
        done < <(tail -n +2 <<<"$1")
    done
}

# `follow PLACE PAGE HEADING [STEP...]` runs these blocks on a machine such as `node-1`, or in a folder of the operator.
follow() {
    local found block text
    mapfile -t -d $'\f' found < <(blocks "${@:2}")
    if ((${#found[@]} == 0)); then
        echo "cannot find commands in: ${*:2}"
        return 1
    fi
    for block in "${found[@]}"; do
        # The runbooks call their entity type `account`. A loop that ends early must fail.
        text="$(sed "1d; s/[$]{BACKUP:?}/$backup/g; s/entities account/entities customer/; s/|| break$/|| exit/" <<<"$block")"
        text="${text//casty resume account/echo customer email order show theatre | xargs -n 1 casty resume}"
        echo "$1\$ $text"
        if [[ $block == diff* ]]; then
            apply_diff "$text" || return
        elif [[ $1 == node-* ]]; then
            timeout 6m ssh "$1" "set -e -o pipefail; $text" || return
        else
            timeout 6m env --chdir "$1" bash -e -o pipefail -c "$text" || return
        fi
    done
}
