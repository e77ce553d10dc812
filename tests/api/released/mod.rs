mod first;
mod machines;
mod net;
mod sim;
mod sync;
mod tools;
mod v0_2_0;
