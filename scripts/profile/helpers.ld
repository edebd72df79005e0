/* Keeps functions together that functions.txt misses; scattered, each would keep its surroundings
   resident. They are those that the counts mark as hot, of which some do not run under valgrind, and the
   compiler's small helpers, which have no symbols or only forward to another function. */
SECTIONS { .text.used : { *(.text.hot.* .text*..L* .text.*TA) } } INSERT BEFORE .text;
