//! The tests are in `tests/`. `accepted` contains programs that the macros accept. `refused` checks the errors of programs that
//! the macros refuse. These programs are in one folder for each macro.

// trybuild passes the feature `cluster` to casty only through a dependency of this library.
use casty as _;
