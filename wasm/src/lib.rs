//! Exports a `Player` to JavaScript. The page writes a request to `reserve(length)`, calls `answer()`, and reads `length()` bytes at
//! `address()`. After a trap, these bytes are the message of the panic.

use std::cell::RefCell;

use netbelt_sim::play::Player;
use netbelt_wire::mutants;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static PLAYER: RefCell<Player> = {
        std::panic::set_hook(Box::new(|panic| BUFFER.set(panic.payload_as_str().unwrap_or_default().into())));
        RefCell::new(Player::with_bugs(mutants::choose))
    };
}

#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) -> *mut u8 {
    BUFFER.set(vec![0; length]);
    address()
}

#[unsafe(no_mangle)]
pub extern "C" fn answer() {
    BUFFER.set(PLAYER.with_borrow_mut(|player| player.answer(&BUFFER.take())).to_string().into_bytes());
}

#[unsafe(no_mangle)]
pub extern "C" fn address() -> *mut u8 {
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

#[unsafe(no_mangle)]
pub extern "C" fn length() -> usize {
    BUFFER.with_borrow(Vec::len)
}
