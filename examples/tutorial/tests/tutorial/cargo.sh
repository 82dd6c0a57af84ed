# Takes the place of cargo while the commands of the tutorial are replayed. The workspace has built the program of each chapter, and
# runs its tests. $CHAPTER names the last chapter that has changed the program.
cargo() {
    case $1 in
        add) ;;
        new) mkdir "$2" ;;
        dev-build)
            mkdir -p target/debug
            ln -sf "$BUILT/tutorial_$CHAPTER" target/debug/bank
            ln -sf "$BUILT/casty-test-command" target/debug/casty
            ;;
        dev-run) "$BUILT/tutorial_$CHAPTER" ;;
        dev-test)
            grep -A 1 '#\[.*test\]' "$SOURCES/$CHAPTER.rs" | sed -n 's/.*fn \(\w*\)(.*/test tests::\1 ... ok/p' | sort
            if [ "$CASTY_CONTRACT" = write ]; then
                cp "$SOURCES/$(grep -o 'v[0-9]*\.contract' "$SOURCES/$CHAPTER.rs")" .
            fi
            ;;
        *) echo "the replay has no \`cargo $1\`" ;;
    esac
}
